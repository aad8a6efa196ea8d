/** The data of a record as JSON, text or bytes. The server has already deaggregated and decompressed it. */

import type { Excerpt, FoundRecord } from '../api/types';
import { type Json, parseJson, printJson } from './json';

export type Content = { bytes: Uint8Array; text: string | null; json: Json | undefined };

const bytesOf = (base64: string): Uint8Array => Uint8Array.from(atob(base64), (character) => character.charCodeAt(0));

export const sizeOf = (base64: string): number => Math.floor((base64.replace(/==?$/, '').length * 3) / 4);

/** The base64 of just over 64 KiB, which is as much as the server's excerpts have. */
const EXCERPT_LENGTH = 87_384;

/** The beginning of data that the server has sent whole. */
export const excerptOf = (base64: string): Excerpt => ({
  Data: base64.slice(0, EXCERPT_LENGTH),
  IsTruncated: base64.length > EXCERPT_LENGTH,
  Encodings: [],
});

export function contentOf(base64: string): Content {
  const bytes = bytesOf(base64);
  const text = textOf(bytes);
  return { bytes, text, json: text === null ? undefined : parseJson(text) };
}

/** With `stream`, the bytes may end within a character. */
function textOf(bytes: Uint8Array, { stream } = { stream: false }): string | null {
  try {
    // `ignoreBOM` keeps a byte order mark in the text.
    const text = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(bytes, { stream });
    // Logs have the escape character in their colour codes.
    return /[\0-\x08\x0e-\x1a\x1c-\x1f]/.test(text) ? null : text;
  } catch {
    return null;
  }
}

export const encode = (text: string): string =>
  btoa(Array.from(new TextEncoder().encode(text), (byte) => String.fromCharCode(byte)).join(''));

const ROW = 16;

export function hexDump(bytes: Uint8Array, limit = 4096): string {
  const lines = [];
  for (let start = 0; start < Math.min(bytes.length, limit); start += ROW) {
    const row = [...bytes.subarray(start, start + ROW)];
    const hex = row.map((byte) => byte.toString(16).padStart(2, '0')).join(' ');
    const text = row.map((byte) => (byte >= 32 && byte < 127 ? String.fromCharCode(byte) : '.')).join('');
    lines.push(`${start.toString(16).padStart(6, '0')}  ${hex.padEnd(ROW * 3)} ${text}`);
  }
  if (bytes.length > limit) lines.push('…');
  return lines.join('\n');
}

/** The base64 of 240 bytes. */
const PREVIEW_LENGTH = 320;

/** One line of a table. It reads only the beginning, because a table has hundreds of large records. */
export function preview(base64: string): string {
  const bytes = bytesOf(base64.slice(0, PREVIEW_LENGTH));
  const text = textOf(bytes, { stream: base64.length > PREVIEW_LENGTH });
  return text ?? [...bytes.subarray(0, 32)].map((byte) => byte.toString(16).padStart(2, '0')).join(' ');
}

/** The record with its data as JSON, as text or as base64, for a person to read. */
export function asJson({ Data, ...record }: FoundRecord): string {
  const { text, json } = contentOf(Data);
  const facts = { ...record, ArrivedAt: new Date(record.ArrivedAt).toISOString(), ...(text === null && { IsBase64: true }) };
  const data = json ? printJson(json, '  ') : JSON.stringify(text ?? Data);
  return `${JSON.stringify(facts, null, 2).slice(0, -'\n}'.length)},\n  "Data": ${data}\n}`;
}
