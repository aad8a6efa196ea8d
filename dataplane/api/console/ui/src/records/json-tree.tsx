/** JSON on several lines. Objects and lists can be folded. */

import { type Json, brackets, printJson } from './json';

const INDENT = 2;

type Props = { value: Json; name?: string | null; isLast?: boolean; depth?: number };

export function JsonTree({ value, name = null, isLast = true, depth = 0 }: Props) {
  const label = name === null ? null : <span class="json-name">{name}: </span>;
  const comma = isLast ? '' : ',';
  const indent = { paddingLeft: `${depth === 0 ? 0 : INDENT}ch` };
  if (!('entries' in value) || value.entries.length === 0) {
    return (
      <div style={indent}>
        {label}
        <span class={`json-${value.kind}`}>{printJson(value)}</span>
        {comma}
      </div>
    );
  }
  const { entries } = value;
  const [opening, closing] = brackets(value);
  return (
    <details open style={indent}>
      <summary>
        {label}
        {opening}
        <span class="json-folded">
          … {entries.length} {closing}
          {comma}
        </span>
      </summary>
      {entries.map((entry, index) => (
        <JsonTree key={index} value={entry.value} name={entry.name} isLast={index === entries.length - 1} depth={depth + 1} />
      ))}
      {closing}
      {comma}
    </details>
  );
}
