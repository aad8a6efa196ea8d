import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseExact, stringifyExact } from '../api/exact-json';
import type { JsonObject } from '../api/manifests';
import { nameOf, newManifest, withName, withValue, withoutSecrets } from './manifest';
import { toInlineYaml, toYaml } from './yaml';

test('a change keeps the other fields, and a removal leaves no empty object but the target', () => {
  const pipe = { spec: { filter: [{ data: { a: [1] } }], to: { s3: { bucket: 'lake' } } } };
  const changed = withValue(pipe, 'spec.retry.attempts', 3);
  assert.deepEqual(changed, { spec: { ...pipe.spec, retry: { attempts: 3 } } });
  assert.deepEqual(withValue(changed, 'spec.retry.attempts', undefined), pipe);
  assert.deepEqual(withValue(pipe, 'spec.to.s3.bucket', undefined), { spec: { ...pipe.spec, to: { s3: {} } } });
});

test('a name that Kubernetes rejects goes into the spec', () => {
  const stream = withName('DataStream', newManifest('DataStream', {}), 'Orders_EU._1');
  assert.deepEqual([stream.metadata, stream.spec], [{ name: 'orders-eu.1' }, { streamName: 'Orders_EU._1' }]);
  assert.equal(nameOf('DataStream', stream), 'Orders_EU._1');
  assert.deepEqual(withName('DataStream', stream, 'orders').spec, {});
});

test('secrets in place of references are hidden, and references are not', () => {
  const references = { password: { name: 'secret', key: 'password' }, credentials: 'aws', url: 'postgresql://app@db:5432/app' };
  assert.deepEqual(withoutSecrets(references), references);
  const secrets = {
    urls: ['postgresql://app:hunter2@hunter2@db/app', 'postgresql://db/app?password=hunter2', 'https://host/?api_key=hunter2'],
    headers: [{ name: 'Authorization', value: 'hunter2' }],
    properties: { 's3.secret-access-key': 'hunter2' },
  };
  assert.doesNotMatch(JSON.stringify(withoutSecrets(secrets)), /hunter2/);
});

test('text that YAML would read as something else has quotes', () => {
  for (const text of ['', 'no', 'Null', '12', '1e3', '0x1f', '08:00', '2026-01-31', 'a: b', 'a #b', 'a:', '*', 'a\nb']) {
    assert.equal(toYaml(text), `${JSON.stringify(text)}\n`);
  }
  const manifest = { a: { b: '7d', c: {} }, d: [{ e: [1, null], f: 'http://host:80/' }, []] };
  assert.equal(toYaml(manifest), 'a:\n  b: 7d\n  c: {}\nd:\n  - e:\n      - 1\n      - null\n    f: http://host:80/\n  - []\n');
});

test('a number keeps its digits in an edit and in YAML', () => {
  for (const number of ['1234567890123456789', '-9223372036854775807', '1e20', '1.0', '-0.0', '7']) {
    const stored = parseExact(`{"a":[${number},"\\"${number}"]}`) as JsonObject;
    assert.equal(stringifyExact(withValue(stored, 'b', 1)), `{"a":[${number},"\\"${number}"],"b":1}`);
    assert.equal(toYaml(withoutSecrets(stored)), `a:\n  - ${number}\n  - "\\"${number}"\n`);
    assert.equal(toInlineYaml(stored), `{a: [${number}, "\\"${number}"]}`);
  }
});
