/** The address of the page, as signals. Links are ordinary `<a>` elements. */

import { computed, signal } from '@preact/signals';

const BASE = '/console/';

const address = signal(window.location.href);
window.addEventListener('popstate', () => (address.value = window.location.href));

const url = computed(() => new URL(address.value));

/** The parts of the path below the base: `/console/streams/clicks` is `["streams", "clicks"]`. */
export const path = computed(() =>
  url.value.pathname
    .slice(BASE.length)
    .split('/')
    .filter((part) => part !== '')
    .map(decodeURIComponent),
);

export const query = computed(() => url.value.searchParams);

export const to = (...parts: string[]): string => BASE + parts.map(encodeURIComponent).join('/');

export function navigate(href: string): void {
  const before = window.location.pathname;
  window.history.pushState(null, '', href);
  address.value = window.location.href;
  if (window.location.pathname !== before) window.scrollTo(0, 0);
}

/** Changes the query in place. An empty value removes its name. */
export function setQuery(values: Record<string, string | null>): void {
  const next = new URL(window.location.href);
  for (const [name, value] of Object.entries(values)) {
    if (value) next.searchParams.set(name, value);
    else next.searchParams.delete(name);
  }
  window.history.replaceState(null, '', next);
  address.value = window.location.href;
}

document.addEventListener('click', (event) => {
  const link = event.target instanceof Element && event.target.closest('a');
  const isPlain = event.button === 0 && !event.metaKey && !event.ctrlKey && !event.shiftKey && !event.altKey;
  if (!link || !isPlain || event.defaultPrevented || link.target || link.hasAttribute('download')) return;
  if (link.origin !== window.location.origin || !link.pathname.startsWith(BASE)) return;
  const isOnThisPage = link.hash !== '' && link.pathname === window.location.pathname;
  if (isOnThisPage) return;
  event.preventDefault();
  navigate(link.href);
});
