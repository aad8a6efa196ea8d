import assert from 'node:assert/strict';
import { test } from 'node:test';
import { asJson, contentOf, encode, excerptOf, hexDump, preview, sizeOf } from './content';
import { printJson } from './json';

const record = (Data: string) => ({
  ShardId: 'shardId-000000000000',
  SequenceNumber: '1',
  SubSequenceNumber: null,
  PartitionKey: "it's",
  ArrivedAt: 0,
  Size: 1,
  Data,
  IsTruncated: false,
  Encodings: [],
});

function shown(text: string): string | undefined {
  const { json } = contentOf(encode(text));
  return json && printJson(json).replace(/\n */g, '');
}

test('data is JSON, text or bytes', () => {
  assert.equal(shown('{"a":"\\u00fc"}'), '{"a": "ü"}');
  assert.deepEqual([shown('12'), contentOf(encode('12')).text], [undefined, '12']);
  assert.equal(shown('{"a":'), undefined);
  assert.equal(contentOf(encode('\ufeffa')).text, '\ufeffa');
  assert.equal(contentOf('AP8=').text, null);
  assert.equal(hexDump(contentOf('AP8h').bytes).trimEnd(), '000000  00 ff 21                                         ..!');
});

test('JSON keeps its numbers, its names and their order', () => {
  const text = '{"id": 9007199254740993,"2": [1.10,-0,1e400,{},[]],"1": null,"id": true,"": "]\\"}, :\\\\"}';
  assert.equal(shown(text), text);
  const copied = asJson(record(encode(text)));
  assert.match(copied, /"id": 9007199254740993,/);
  assert.deepEqual(JSON.parse(copied).Data, JSON.parse(text));
});

test('deep JSON is text', () => {
  const nested = (depth: number) => '['.repeat(depth) + ']'.repeat(depth);
  assert.equal(shown(nested(64)), nested(64));
  assert.equal(shown(nested(65)), undefined);
  assert.equal(JSON.parse(asJson(record(encode(nested(5000))))).Data, nested(5000));
});

test('a preview may end within a character', () => {
  assert.equal(preview(encode(`a${'ü'.repeat(200)}`)), `a${'ü'.repeat(119)}`);
  assert.equal(preview('YcM='), '61 c3');
});

test('whole data has a size and an excerpt', () => {
  for (const size of [0, 1, 2, 3, 65_536, 70_000]) {
    const data = encode('a'.repeat(size));
    assert.equal(sizeOf(data), size);
    assert.equal(excerptOf(data).IsTruncated, size > 65_536);
  }
});

test('a large text is encoded', () => {
  const text = 'ü'.repeat(200_000);
  assert.equal(encode(text), Buffer.from(text).toString('base64'));
});
