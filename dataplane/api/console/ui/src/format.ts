/** Numbers, sizes and times as text. */

const SPACE = '\u00a0';
const MINUTE = 60;
const HOUR = 60 * MINUTE;
const DAY = 24 * HOUR;

const [whole, oneDigit, twoDigits] = [0, 1, 2].map(
  (digits) => new Intl.NumberFormat('en', { maximumFractionDigits: digits }),
) as [Intl.NumberFormat, Intl.NumberFormat, Intl.NumberFormat];

export const count = (value: number): string => whole.format(value);

export const plural = (value: number, noun: string): string =>
  `${count(value)}${SPACE}${noun}${Math.round(value) === 1 ? '' : 's'}`;

/** Three digits that matter: 0.042, 1.25, 12.5, 125. */
function short(value: number): string {
  return (value >= 100 ? whole : value >= 10 ? oneDigit : twoDigits).format(value);
}

export function bytes(value: number): string {
  let unit = 0;
  while (value >= 999.5 && unit < 4) {
    value /= 1024;
    unit += 1;
  }
  return `${unit === 0 ? count(value) : short(value)}${SPACE}${['B', 'KiB', 'MiB', 'GiB', 'TiB'][unit]}`;
}

export const bytesPerSecond = (value: number): string => `${bytes(value)}/s`;

export const recordsPerSecond = (value: number): string => `${value > 0 && value < 10 ? short(value) : count(value)}/s`;

export function percent(share: number): string {
  const value = share * 100;
  return `${value > 0 && value < 0.95 ? value.toFixed(1) : count(value)}${SPACE}%`;
}

export const shardCount = (value: number): string => short(value);

export function duration(seconds: number): string {
  const two = (large: number, one: string, small: number, other: string) =>
    small > 0 ? `${large}${SPACE}${one}${SPACE}${small}${SPACE}${other}` : `${large}${SPACE}${one}`;
  const rounded = Math.max(0, Math.round(seconds));
  if (rounded < 90) return `${rounded}${SPACE}s`;
  if (rounded < 90 * MINUTE) return `${Math.round(rounded / MINUTE)}${SPACE}min`;
  if (rounded < 36 * HOUR) return two(Math.floor(rounded / HOUR), 'h', Math.floor((rounded % HOUR) / MINUTE), 'min');
  return two(Math.floor(rounded / DAY), 'd', Math.floor((rounded % DAY) / HOUR), 'h');
}

const clockFormat = new Intl.DateTimeFormat('en-GB', { hour: '2-digit', minute: '2-digit', second: '2-digit' });
const shortClockFormat = new Intl.DateTimeFormat('en-GB', { hour: '2-digit', minute: '2-digit' });
const dayFormat = new Intl.DateTimeFormat('en-GB', { day: 'numeric', month: 'short' });

export const clock = (at: number): string => clockFormat.format(at);
export const shortClock = (at: number): string => shortClockFormat.format(at);
/** The label of a time axis whose labels are `step` milliseconds apart. */
export const axisClock = (at: number, step: number): string => (step < MINUTE * 1000 ? clock(at) : shortClock(at));
export const day = (at: number): string => dayFormat.format(at);

/** The time alone if it is today, else with its day. */
export function moment(at: number, now = Date.now()): string {
  return day(at) === day(now) ? clock(at) : `${day(at)} ${clock(at)}`;
}

export const utc = (at: number): string =>
  new Date(at)
    .toISOString()
    .replace('T', ' ')
    .replace(/\.\d+Z$/, ' UTC');

/** `shardId-000000000007` as `…007`. */
export function shortShardId(id: string): string {
  const digits = id.replace(/^shardId-0*/, '').padStart(3, '0');
  return `…${digits}`;
}

/** `4968…6674` for a number of 56 digits. */
const shortSequenceNumber = (number: string): string => `${number.slice(0, 4)}…${number.slice(-4)}`;

/**
 * A text of the server with short shard IDs and sequence numbers, and with times as the reader's clock shows them. The error of
 * a target follows a time and a colon. It stays as it is, because it can quote a record.
 */
export function shorten(text: string): string {
  const colon = text.search(/(?<=\d\dZ): /);
  const end = colon < 0 ? text.length : colon;
  const own = text
    .slice(0, end)
    .replace(/shardId-\d{12}/g, shortShardId)
    .replace(/\b\d{50,}\b/g, shortSequenceNumber)
    .replace(/\b\d+(?= (records|dead letters)\b)/g, (number) => count(Number(number)))
    .replace(/\b\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?Z/g, (time) => moment(Date.parse(time)));
  return own.replace(/(^|; )…/g, '$1Shard …') + text.slice(end);
}

/** The name at the end of an ARN: `arn:aws:iam::000000000000:user/alice` is `alice`. */
export const userName = (arn: string): string => arn.replace(/^.*[:/]/, '');
