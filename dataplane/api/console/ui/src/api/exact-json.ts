/** Reads and writes JSON without changing a number. A number of JavaScript has only 53 bits, and an ID in a filter has 64. */

/** Turns a number into a string for `JSON.parse` and `JSON.stringify`. It is random, so no other string begins with it. */
const MARK = `number-${Math.random()}:`;
const MARKED = new RegExp(`"${MARK}([^"]+)"`, 'g');
const STRING_OR_NUMBER = /"[^"\\]*(?:\\.[^"\\]*)*"|(-?\d[\d.eE+-]*)/g;

/** A number that JavaScript would write differently. */
export class ExactNumber {
  constructor(private readonly text: string) {}

  toString(): string {
    return this.text;
  }

  toJSON(): string {
    return MARK + this.text;
  }
}

export function parseExact(json: string): unknown {
  const marked = json.replace(STRING_OR_NUMBER, (token, number?: string) =>
    number === undefined || String(Number(number)) === number ? token : `"${MARK}${number}"`,
  );
  return JSON.parse(marked, (_name, value) =>
    typeof value === 'string' && value.startsWith(MARK) ? new ExactNumber(value.slice(MARK.length)) : value,
  );
}

export const stringifyExact = (value: unknown): string => JSON.stringify(value).replace(MARKED, '$1');
