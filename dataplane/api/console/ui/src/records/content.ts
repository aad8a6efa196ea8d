/** The data of a record as JSON, text or bytes. */

import type { FoundRecord } from '../api/types';
import { type Json, parseJson, printJson } from './json';

export type Content = { bytes: Uint8Array; text: string | null; json: Json | undefined };

export function decode(base64: string): Content {
  const bytes = Uint8Array.from(atob(base64), (character) => character.charCodeAt(0));
  const text = textOf(bytes);
  return { bytes, text, json: text === null ? undefined : parseJson(text) };
}

function textOf(bytes: Uint8Array): string | null {
  try {
    // `ignoreBOM` keeps a byte order mark in the text.
    const text = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(bytes);
    return /[\0-\x08\x0e-\x1f]/.test(text) ? null : text;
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

export function preview({ bytes, text }: Content, length = 240): string {
  if (text !== null) return text.slice(0, length);
  return [...bytes.subarray(0, 32)].map((byte) => byte.toString(16).padStart(2, '0')).join(' ');
}

/** The record with its data as JSON, as text or as base64, for a person to read. */
export function asJson({ Data, ...record }: FoundRecord): string {
  const { text, json } = decode(Data);
  const facts = { ...record, ArrivedAt: new Date(record.ArrivedAt).toISOString(), ...(text === null && { IsBase64: true }) };
  const data = json ? printJson(json, '  ') : JSON.stringify(text ?? Data);
  return `${JSON.stringify(facts, null, 2).slice(0, -'\n}'.length)},\n  "Data": ${data}\n}`;
}
