import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { test } from 'node:test';
import type { FoundRecord } from '../api/types';
import { putCommand, putCommandOfVersion1, whyNoCommand } from './put-command';

const TARGET = { stream: '-clicks', endpoint: 'http://[::1]:4567', region: 'us-east-1' };

const record = (key: string, data: Buffer): FoundRecord => ({
  ShardId: 'shardId-000000000000',
  SequenceNumber: '1',
  SubSequenceNumber: null,
  PartitionKey: key,
  ExplicitHashKey: '340282366920938463463374607431768211455',
  ArrivedAt: 0,
  Size: data.length,
  Data: data.toString('base64'),
  IsTruncated: false,
  Encodings: [],
});

const RECORDS: [string, Buffer][] = [
  ["it's", Buffer.from(`{"a": "it's $HOME \`id\` \\n !!"}`)],
  ['file://key.txt', Buffer.from('file://note.txt')],
  ['-dash', Buffer.from('--debug')],
  ['\x1b[2J\n\u202e😀', Buffer.from('\ufeffü\r\n')],
  ['bytes', Buffer.from([0, 255, 10])],
  ['empty', Buffer.alloc(0)],
  ['quotes', Buffer.alloc(65_536, '"')],
];

/** What a shell gives to `aws`. */
function run(command: string): { option: (name: string) => string; input: Buffer } {
  assert.match(command, /^[ -~]*$/);
  const script = `aws() { printf '%s\\n' "$@"; base64 | tr -d '\\n'; }; ${command}`;
  const words = execFileSync('sh', ['-c', script], { input: '', encoding: 'utf8' }).split('\n');
  return { option: (name) => words[words.indexOf(name) + 1] ?? '', input: Buffer.from(words.at(-1) ?? '', 'base64') };
}

test('both commands have the key and the bytes of the record', () => {
  for (const [key, data] of RECORDS) {
    const found = record(key, data);
    const members = { StreamName: TARGET.stream, PartitionKey: key, ExplicitHashKey: found.ExplicitHashKey };

    const { option } = run(putCommand(TARGET, found));
    const { Data: given, ...others } = JSON.parse(option('--cli-input-json'));
    assert.deepEqual(others, members);
    assert.deepEqual(Buffer.from(given, option('--cli-binary-format') === 'base64' ? 'base64' : 'utf8'), data);
    assert.equal(option('--endpoint-url'), TARGET.endpoint);

    const old = run(putCommandOfVersion1(TARGET, found));
    assert.deepEqual([JSON.parse(old.option('--cli-input-json')), old.input], [members, data]);
  }
});

test('there is no command for a record that is cut or decoded', () => {
  const whole = record('key', Buffer.from('a'));
  assert.equal(whyNoCommand(whole), null);
  assert.match(whyNoCommand({ ...whole, IsTruncated: true }) ?? '', /beginning/);
  assert.match(whyNoCommand({ ...whole, Encodings: ['gzip'] }) ?? '', /gzip/);
});
