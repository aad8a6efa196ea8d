/** A part of a page that links can lead to. It may appear only after the page has its data. */

import { useEffect, useRef } from 'preact/hooks';
import { decode } from '../router';

export function useScrollTarget(id: string) {
  const element = useRef<HTMLElement>(null);
  useEffect(() => {
    if (decode(window.location.hash.slice(1)) !== id) return;
    element.current?.scrollIntoView({ block: 'start' });
    element.current?.focus({ preventScroll: true });
  }, [id]);
  return { id, ref: element, tabIndex: -1 };
}
