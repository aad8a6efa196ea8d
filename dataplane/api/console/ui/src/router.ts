/** The address of the page, as signals. Links are ordinary `<a>` elements. */

import { computed, signal } from '@preact/signals';

const BASE = '/console/';

const address = signal(window.location.href);
window.addEventListener('popstate', () => (address.value = window.location.href));

const url = computed(() => new URL(address.value));

/** An address can have a `%` that encodes nothing. */
export function decode(part: string): string {
  try {
    return decodeURIComponent(part);
  } catch {
    return part;
  }
}

/** The parts of the path below the base: `/console/streams/clicks` is `["streams", "clicks"]`. */
export const path = computed(() =>
  url.value.pathname
    .slice(BASE.length)
    .split('/')
    .filter((part) => part !== '')
    .map((part) => decode(part).replace(/^~(?=\.\.?$)/, '')),
);

export const query = computed(() => url.value.searchParams);

/** A browser resolves the names `.` and `..`, also if they are encoded. So they get a tilde, which no name of a stream has. */
export const to = (...parts: string[]): string =>
  BASE + parts.map((part) => encodeURIComponent(part).replace(/^\.\.?$/, '~$&')).join('/');

export function navigate(href: string): void {
  const before = window.location.pathname;
  window.history.pushState(null, '', href);
  address.value = window.location.href;
  if (window.location.pathname !== before) window.scrollTo(0, 0);
}

/** Changes the query. An empty value removes its name. With `isStep`, the button Back returns to the query before. */
export function setQuery(values: Record<string, string | null>, { isStep = false } = {}): void {
  const next = new URL(window.location.href);
  for (const [name, value] of Object.entries(values)) {
    if (value) next.searchParams.set(name, value);
    else next.searchParams.delete(name);
  }
  if (isStep && next.href !== window.location.href) window.history.pushState(null, '', next);
  else window.history.replaceState(null, '', next);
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
