/** Says why a page has no data, or no current data. */

import type { Polled } from '../api/queries';
import { to } from '../router';
import { Message } from './message';

const ADVICE: Record<string, string> = {
  AccessDeniedException: 'Ask the operator of the server for the permission, or sign in as someone else.',
  ResourceNotFoundException: 'It may have been deleted, or the name is misspelled.',
};

export function DataNotice({ data, error }: Polled<unknown>) {
  if (error === null) return data === null ? <p class="empty loading">Loading…</p> : null;
  return (
    <div class="notice error" role="alert">
      <span>
        <Message text={error.message} />
      </span>
      <small>
        {ADVICE[error.type] ?? `${data === null ? '' : 'The data below is from before this error. '}The page tries again by itself.`}
      </small>
      <a href={to()}>All streams</a>
    </div>
  );
}
