/** What a page shows instead of data. */

import type { ApiError } from '../api/client';
import { to } from '../router';
import { Message } from './message';

const ADVICE: Record<string, string> = {
  AccessDeniedException: 'Ask the operator of the server for the permission, or sign in as someone else.',
  ResourceNotFoundException: 'It may have been deleted, or the name is misspelled.',
};

export function ErrorNotice({ error }: { error: ApiError }) {
  return (
    <div class="notice error" role="alert">
      <span>
        <Message text={error.message} />
      </span>
      <small>{ADVICE[error.type] ?? 'The page tries again by itself.'}</small>
      <a href={to()}>All streams</a>
    </div>
  );
}
