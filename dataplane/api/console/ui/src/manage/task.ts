/** The task of the open dialog. It is outside of the pages, whose lists change while the dialog is open. */

import { signal } from '@preact/signals';
import type { Kind } from '../api/manifests';
import type { StreamDetails } from '../api/types';
import { navigate } from '../router';

export type Task =
  | { verb: 'create'; kind: Kind; stream?: string }
  | { verb: 'edit' | 'delete'; kind: Kind; name: string }
  | { verb: 'purge'; kind: 'DataStream'; stream: StreamDetails };

export const NOUNS: Record<Kind, string> = { DataStream: 'stream', Queue: 'queue', Pipe: 'pipe' };

export const task = signal<Task | null>(null);

/** What the last task did, for the page at `pathname`. */
export const report = signal<{ text: string; pathname: string } | null>(null);

let opener: Element | null = null;

export function begin(next: Task): void {
  opener = document.activeElement;
  report.value = null;
  task.value = next;
}

/** A task can have several dialogs, so the browser does not know where the focus was before it. */
export function end(): void {
  task.value = null;
  const target = report.value === null && opener instanceof HTMLElement ? opener : document.querySelector('h1');
  target?.focus({ preventScroll: true });
}

/** `href` is the page that shows the result, if the current one does not. */
export function succeed(text: string, href?: string): void {
  if (href !== undefined) navigate(href);
  report.value = { text, pathname: window.location.pathname };
}
