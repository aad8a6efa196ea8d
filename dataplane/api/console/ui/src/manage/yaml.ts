/** Writes a manifest as YAML. The server reads YAML. */

import type { Json } from '../api/manifests';
import { isObject } from './manifest';

/** Words, URLs, and numbers with a unit. */
const PLAIN = /^([A-Za-z][\w./@:=?&+-]*(?<!:)|\d+(ms|[smhd]|[KMG]i?B?))$/;
/** Kubernetes reads YAML 1.1, in which these words are not text. */
const KEYWORD = /^(y|n|yes|no|on|off|true|false|null)$/i;

const scalar = (value: Json): string =>
  typeof value === 'string' && PLAIN.test(value) && !KEYWORD.test(value) ? value : JSON.stringify(value);

const isBlock = (value: Json): boolean => typeof value === 'object' && value !== null && Object.keys(value).length > 0;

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
