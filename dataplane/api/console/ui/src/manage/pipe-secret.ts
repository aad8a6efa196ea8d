/** The Secret that a single server stores for the password or the keys that were typed into a pipe's form. */

import type { JsonObject } from '../api/manifests';
import { isObject, textAt, valueAt, withValue } from './manifest';

/** Values by their keys in the Secret. */
export type SecretEntries = Record<string, string>;

type Credentials = {
  /** The field of the target that names the Secret. */
  field: string;
  /** The key that the field names too. Without it, the field names the whole Secret. */
  key?: string;
  /** Labels by the keys of the Secret. */
  labels: Record<string, string>;
};

const PASSWORD: Credentials = { field: 'password', key: 'password', labels: { password: 'Password' } };

export const CREDENTIALS: Record<string, Credentials> = {
  postgresql: PASSWORD,
  opensearch: PASSWORD,
  s3: { field: 'credentials', labels: { AWS_ACCESS_KEY_ID: 'Access key ID', AWS_SECRET_ACCESS_KEY: 'Secret access key' } },
};

export function targetOf(manifest: JsonObject): string {
  const to = valueAt(manifest, 'spec.to');
  return (isObject(to) && Object.keys(to)[0]) || '';
}

/** The Secret has a name of its own, because it would replace a Secret that other pipes use. */
export function withSecret(manifest: JsonObject, entries: SecretEntries): { manifest: JsonObject; secrets: JsonObject[] } {
  const target = targetOf(manifest);
  const credentials = CREDENTIALS[target];
  if (!credentials || !Object.values(entries).some(Boolean)) return { manifest, secrets: [] };
  const name = `${textAt(manifest, 'metadata.name') || 'pipe'}-${target}-${credentials.field}`;
  return {
    manifest: withValue(
      manifest,
      `spec.to.${target}.${credentials.field}`,
      credentials.key ? { name, key: credentials.key } : name,
    ),
    secrets: [{ apiVersion: 'v1', kind: 'Secret', metadata: { name }, stringData: entries }],
  };
}
