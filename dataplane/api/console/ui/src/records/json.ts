/** JSON as it was written. `JSON.parse` rounds long numbers, drops repeated names and reorders numeric ones. */

export type Json = Scalar | Container;
export type Scalar = { kind: 'string' | 'number' | 'boolean' | 'null'; text: string };
export type Container = { kind: 'object' | 'list'; entries: Entry[] };
/** `name` is in quotes, and null in a list. */
export type Entry = { name: string | null; value: Json };

/** Deeper JSON is shown as text: a browser cannot nest elements without limit. */
const DEPTH_MAX = 64;

const TOKEN = /"(?:[^"\\]|\\.)*"|[[\]{}]|[^\s,:[\]{}]+/g;

function isValid(text: string): boolean {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

function scalar(token: string): Scalar {
  // The same string, without needless escapes.
  if (token.startsWith('"')) return { kind: 'string', text: JSON.stringify(JSON.parse(token)) };
  if (token === 'null') return { kind: 'null', text: token };
  return { kind: token === 'true' || token === 'false' ? 'boolean' : 'number', text: token };
}

/** Only objects and lists: a number alone reads better as text. */
export function parseJson(text: string): Json | undefined {
  if (!/^\s*[[{]/.test(text) || !isValid(text)) return undefined;
  const root: Container = { kind: 'list', entries: [] };
  const open = [root];
  let name: string | null = null;
  for (const [token] of text.matchAll(TOKEN)) {
    const parent = open.at(-1) ?? root;
    if (token === '}' || token === ']') {
      open.pop();
    } else if (parent.kind === 'object' && name === null) {
      name = scalar(token).text;
    } else {
      const value: Json = token === '{' || token === '[' ? { kind: token === '{' ? 'object' : 'list', entries: [] } : scalar(token);
      parent.entries.push({ name, value });
      name = null;
      if ('entries' in value && open.push(value) > DEPTH_MAX + 1) return undefined;
    }
  }
  return root.entries[0]?.value;
}

export const brackets = ({ kind }: Container): [string, string] => (kind === 'list' ? ['[', ']'] : ['{', '}']);

/** One line for each value. `indent` is that of the line in which the text begins. */
export function printJson(value: Json, indent = ''): string {
  if (!('entries' in value)) return value.text;
  const [opening, closing] = brackets(value);
  if (value.entries.length === 0) return opening + closing;
  const inner = `${indent}  `;
  const lines = value.entries.map((it) => `${inner}${it.name === null ? '' : `${it.name}: `}${printJson(it.value, inner)}`);
  return `${opening}\n${lines.join(',\n')}\n${indent}${closing}`;
}
