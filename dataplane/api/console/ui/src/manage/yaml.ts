/** Writes a manifest as YAML. The server reads YAML. */

import { stringifyExact } from '../api/exact-json';
import type { Json } from '../api/manifests';
import { isObject } from './manifest';

/** Words, URLs, and numbers with a unit. */
const PLAIN = /^([A-Za-z][\w./@:=?&+-]*(?<!:)|\d+(ms|[smhd]|[KMG]i?B?))$/;
/** Kubernetes reads YAML 1.1, in which these words are not text. */
const KEYWORD = /^(y|n|yes|no|on|off|true|false|null)$/i;
/** JSON allows these characters in a string. YAML forbids them, or takes them for line breaks. */
const UNPRINTABLE = /[\x7f-\x9f\u2028\u2029\ufeff\ufffe\uffff]/g;

const asJson = (value: Json): string =>
  stringifyExact(value).replace(UNPRINTABLE, (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`);

const scalar = (value: Json): string =>
  typeof value === 'string' && PLAIN.test(value) && !KEYWORD.test(value) ? value : asJson(value);

const isBlock = (value: Json): boolean => (isObject(value) || Array.isArray(value)) && Object.keys(value).length > 0;

const indented = (line: string): string => `  ${line}`;

function lines(value: Json): string[] {
  if (!isBlock(value)) return [scalar(value)];
  if (!isObject(value)) {
    return (value as Json[]).flatMap((item) => lines(item).map((line, index) => (index === 0 ? `- ${line}` : indented(line))));
  }
  return Object.entries(value).flatMap(([name, child]) =>
    isBlock(child) ? [`${scalar(name)}:`].concat(lines(child).map(indented)) : [`${scalar(name)}: ${scalar(child)}`],
  );
}

export const toYaml = (manifest: Json): string => `${lines(manifest).join('\n')}\n`;

/** The value on one line. Between brackets, punctuation needs quotes too. */
export function toInlineYaml(value: Json): string {
  if (Array.isArray(value)) return `[${value.map(toInlineYaml).join(', ')}]`;
  if (!isObject(value)) return /[:?]/.test(String(value)) ? asJson(value) : scalar(value);
  const fields = Object.entries(value).map(([name, child]) => `${toInlineYaml(name)}: ${toInlineYaml(child)}`);
  return `{${fields.join(', ')}}`;
}
