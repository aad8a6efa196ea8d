/** Calls the server, and knows whether it answers and who is signed in. */

import { signal } from '@preact/signals';
import { adminKey, sign } from './admin-key';
import { parseExact, stringifyExact } from './exact-json';
import type { Operations, Session } from './operations';

export class ApiError extends Error {
  constructor(
    readonly status: number,
    readonly type: string,
    message: string,
  ) {
    super(message);
  }
}

/** The server did not answer at all. */
export class Unreachable extends Error {
  constructor() {
    super('The server does not answer.');
  }
}

/** Whether the server has rejected or denied a call, so that the same call would fail again. */
export const isRefusal = (failure: unknown): failure is ApiError => failure instanceof ApiError && failure.status < 500;

export const isMissing = (failure: unknown): boolean => failure instanceof ApiError && failure.type === 'ResourceNotFoundException';

export const messageOf = (failure: unknown): string => (failure instanceof Error ? failure.message : String(failure));

/** When the server last answered, by the clock of the browser. */
export let answeredAt: number | null = null;

/** Whether the user is leaving the page. Its last calls then outlive it. */
let isLeaving = false;
globalThis.addEventListener?.('pagehide', () => (isLeaving = true));
globalThis.addEventListener?.('pageshow', () => (isLeaving = false));

export const isUnreachable = signal(false);
export const session = signal<Session | null>(null);

/** How far the server's clock is ahead of this one. */
let clockDifference = 0;

/** The server's time. */
export const now = (): number => Date.now() + clockDifference;

export const isSignedIn = (it: Session): boolean => it.IsAnonymous || it.User !== null;

/** Only the gateways of a cluster accept Kubernetes tokens. */
export const isCluster = (): boolean => session.value?.AcceptsTokens ?? false;

async function send(
  path: string,
  method: string,
  input?: unknown,
  cancel?: AbortSignal,
  key?: CryptoKey | null,
): Promise<Response> {
  const body = input === undefined ? null : stringifyExact(input);
  const signature = key && { 'x-console-admin': await sign(key, Math.round(now()), path, body ?? '') };
  try {
    const response = await fetch(`/console/api/${path}`, {
      method,
      headers: { 'content-type': 'application/json', 'x-console': '1', ...signature },
      body,
      signal: cancel ?? null,
      keepalive: isLeaving,
    });
    // A proxy in front of a server that restarts answers with these. The server's own errors are JSON.
    const isOwn = response.status === 503 && response.headers.get('content-type') === 'application/json';
    if ([502, 503, 504].includes(response.status) && !isOwn) throw new Unreachable();
    isUnreachable.value = false;
    answeredAt = Date.now();
    return response;
  } catch (failure) {
    if (cancel?.aborted && cancel.reason?.name !== 'TimeoutError') throw failure;
    isUnreachable.value = true;
    throw new Unreachable();
  }
}

async function errorOf(response: Response): Promise<ApiError> {
  const body = await response.json().catch(() => ({}));
  const type = String(body.__type ?? `HTTP ${response.status}`).replace(/^.*#/, '');
  const standard = response.status === 413 ? 'The request is too large for the console. Use `anabranch put` or an SDK.' : type;
  return new ApiError(response.status, type, body.message ?? body.Message ?? standard);
}

/** The console sends the output of these operations back to the server, so their numbers must stay as they are. */
const EXACT_OUTPUTS: (keyof Operations)[] = ['GetManifests', 'yaml'];

/** With `key`, the call has the permissions of the admin key. */
export async function call<Name extends keyof Operations>(
  operation: Name,
  input: Operations[Name][0],
  cancel?: AbortSignal,
  key?: CryptoKey | null,
): Promise<Operations[Name][1]> {
  const response = await send(operation, 'POST', input, cancel, key);
  if (response.ok) {
    // Some operations of Kinesis return nothing.
    const text = (await response.text()) || '{}';
    if (EXACT_OUTPUTS.includes(operation)) return parseExact(text) as Operations[Name][1];
    const output = JSON.parse(text);
    if (typeof output.Now === 'number') clockDifference = output.Now - Date.now();
    return output;
  }
  if (response.status === 401) await loadSession();
  throw await errorOf(response);
}

export async function loadSession(): Promise<void> {
  const response = await send('session', 'GET');
  if (!response.ok && response.status !== 401) throw await errorOf(response);
  if (response.status === 401) adminKey.value = null;
  session.value = await response.json();
}

export async function signIn(credentials: { AccessKeyId: string; SecretAccessKey: string } | { Token: string }): Promise<void> {
  const response = await send('session', 'POST', credentials);
  if (!response.ok) throw await errorOf(response);
  session.value = await response.json();
}

export async function signOut(): Promise<void> {
  const response = await send('session', 'DELETE');
  if (!response.ok) throw await errorOf(response);
  await loadSession();
}
