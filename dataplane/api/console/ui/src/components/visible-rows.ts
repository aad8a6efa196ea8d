/** Which rows of a long table are on the screen. The others are only space. */

import { useLayoutEffect, useRef, useState } from 'preact/hooks';

/** The height that `.long` in `styles/parts.css` gives a row. */
const ROW_HEIGHT = 34;
const MARGIN = 12;

export function useVisibleRows(rows: number) {
  const body = useRef<HTMLTableSectionElement>(null);
  const [range, setRange] = useState({ first: 0, last: 60 });
  useLayoutEffect(() => {
    const update = () => {
      const top = -(body.current?.getBoundingClientRect().top ?? 0);
      const first = Math.max(0, Math.floor(top / ROW_HEIGHT) - MARGIN);
      const last = Math.ceil((top + window.innerHeight) / ROW_HEIGHT) + MARGIN;
      setRange((before) => (before.first === first && before.last === last ? before : { first, last }));
    };
    update();
    window.addEventListener('scroll', update, { passive: true });
    window.addEventListener('resize', update);
    return () => {
      window.removeEventListener('scroll', update);
      window.removeEventListener('resize', update);
    };
  }, [rows]);
  const first = Math.min(range.first, Math.max(0, rows - 1));
  const last = Math.min(rows, range.last);
  return { body, first, last, before: first * ROW_HEIGHT, after: (rows - last) * ROW_HEIGHT };
}
