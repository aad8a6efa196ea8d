/** How something is: a mark whose shape says it as well as its colour. */

import type { Level } from '../api/types';

const NAMES: Record<Level, string> = { Ok: 'Healthy', Warning: 'Warning', Error: 'Error' };

export function LevelMark({ level }: { level: Level }) {
  return (
    <svg class={`level ${level}`} viewBox="0 0 12 12" role="img" aria-label={NAMES[level]}>
      {level === 'Ok' && <circle cx="6" cy="6" r="3.2" fill="currentColor" />}
      {level === 'Warning' && <path d="M6 1 11.5 11H.5Z" fill="currentColor" stroke="currentColor" stroke-linejoin="round" />}
      {level === 'Error' && <path d="M6 .3 11.7 6 6 11.7.3 6Z" fill="currentColor" />}
    </svg>
  );
}
