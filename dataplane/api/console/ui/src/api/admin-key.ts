/** Signs calls with the admin key of a single server. The key is not sent, and a reload forgets it. */

import { signal } from '@preact/signals';

export const adminKey = signal<CryptoKey | null>(null);

const encoder = new TextEncoder();

/** Browsers offer cryptography only to pages with TLS or on localhost. */
export const canSign = (): boolean => window.isSecureContext;

export const importKey = (secret: string): Promise<CryptoKey> =>
  crypto.subtle.importKey('raw', encoder.encode(secret), { name: 'HMAC', hash: 'SHA-256' }, false, ['sign']);

/** The value of the header `x-console-admin`. */
export async function sign(key: CryptoKey, at: number, operation: string, body: string): Promise<string> {
  const proof = await crypto.subtle.sign('HMAC', key, encoder.encode(`console ${at} ${operation} ${body}`));
  const digits = Array.from(new Uint8Array(proof), (byte) => byte.toString(16).padStart(2, '0'));
  return `${at} ${digits.join('')}`;
}
