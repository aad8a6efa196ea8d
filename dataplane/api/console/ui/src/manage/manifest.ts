/** Reads and changes single fields of a manifest. All other fields stay as they are. */

import { ExactNumber } from '../api/exact-json';
import type { Json, JsonObject, Kind } from '../api/manifests';

export const isObject = (value: Json | undefined): value is JsonObject =>
  typeof value === 'object' && value !== null && !Array.isArray(value) && !(value instanceof ExactNumber);

/** `path` has dots between its names: `spec.retention`. */
export const valueAt = (manifest: Json, path: string): Json | undefined =>
  path.split('.').reduce<Json | undefined>((parent, name) => (isObject(parent) ? parent[name] : undefined), manifest);

export function textAt(manifest: Json, path: string): string {
  const value = valueAt(manifest, path) ?? '';
  return Array.isArray(value) ? value.join(', ') : String(value);
}

/** These objects mean something also when they are empty. */
const KEPT = /^(metadata|spec|spec\.autoscaling|spec\.to\.\w+)$/;

/** `undefined` removes the field, and the objects that become empty without it. */
export function withValue(manifest: JsonObject, path: string, value: Json | undefined): JsonObject {
  const names = path.split('.');
  const change = (parent: JsonObject, depth: number): JsonObject => {
    const name = names[depth] ?? '';
    let child = value;
    if (depth < names.length - 1) {
      const before = parent[name];
      const after = change(isObject(before) ? before : {}, depth + 1);
      child = Object.keys(after).length > 0 || KEPT.test(names.slice(0, depth + 1).join('.')) ? after : undefined;
    }
    const { [name]: _removed, ...others } = parent;
    return child === undefined ? others : { ...parent, [name]: child };
  };
  return change(manifest, 0);
}

const API_NAME: Partial<Record<Kind, string>> = { DataStream: 'spec.streamName', Queue: 'spec.queueName' };

/** The name in the Kinesis API. */
export function nameOf(kind: Kind, manifest: Json): string {
  const path = API_NAME[kind];
  return (path && textAt(manifest, path)) || textAt(manifest, 'metadata.name');
}

/** Kinesis allows names that Kubernetes does not, such as `Orders_EU`. The object then gets a similar name. */
export function withName(kind: Kind, manifest: JsonObject, name: string): JsonObject {
  const path = API_NAME[kind];
  if (path === undefined) return withValue(manifest, 'metadata.name', name);
  const labels = name.toLowerCase().split('.');
  const objectName = labels
    .map((label) => label.replace(/[^a-z0-9-]/g, '-').replace(/^-+|-+$/g, ''))
    .filter((label) => label !== '')
    .join('.');
  return withValue(withValue(manifest, 'metadata.name', objectName), path, objectName === name ? undefined : name);
}

export const newManifest = (kind: Kind, spec: JsonObject): JsonObject => ({
  apiVersion: 'anabranch.dev/v1alpha1',
  kind,
  metadata: { name: '' },
  spec,
});

const HIDDEN = 'REDACTED';
const SECRET_NAME = /authorization|password|secret|token|credential|api[-_]?key/i;

/** Hides the secrets that a manifest can have in place of a reference: in a URL, a header, a variable or a catalog's property. */
export function withoutSecrets(value: Json, parentName = ''): Json {
  // The fields of a filter are those of records, and can have any name.
  if (parentName === 'filter') return value;
  if (typeof value === 'string') {
    return value
      .replace(/^(\w+:\/\/[^:/]*:)[^/]*@/, `$1${HIDDEN}@`)
      .replace(/([?&][\w-]*(?:password|secret|token|key)=)[^&]*/gi, `$1${HIDDEN}`);
  }
  if (Array.isArray(value)) return value.map((item) => withoutSecrets(item, parentName));
  if (!isObject(value)) return value;
  const isSecret = (name: string) =>
    parentName === 'properties' ? SECRET_NAME.test(name) : name === 'value' && SECRET_NAME.test(textAt(value, 'name'));
  return Object.fromEntries(
    Object.entries(value).map(([name, child]) => [name, isSecret(name) ? HIDDEN : withoutSecrets(child, name)]),
  );
}
