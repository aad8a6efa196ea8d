import { useState } from 'preact/hooks';
import { isCluster, signOut } from './api/client';
import { usePolled } from './api/queries';
import type { Session } from './api/operations';
import { LevelMark } from './components/level';
import { count, userName } from './format';
import { path, to } from './router';
import { isDark, theme } from './theme';

export function TopBar({ session }: { session: Session }) {
  const section = path.value[0] ?? 'streams';
  const [hasSignOutFailed, setSignOutFailed] = useState(false);
  const current = (name: string) => (section === name ? 'page' : undefined);
  return (
    <header class="top">
      <a class="brand" href={to()}>
        <svg width="22" height="22" viewBox="0 0 32 32" aria-hidden="true">
          <path
            fill="var(--ok)"
            d="M0 11C8 11 10 4 18 4s9 5 14 5v4c-6 0-8-4-14-4-5 0-7 7-7 7s2 7 7 7c6 0 8-4 14-4v4c-5 0-6 5-14 5S8 21 0 21Z"
          />
        </svg>
        Anabranch
      </a>
      <nav aria-label="Main">
        <a href={to()} aria-current={current('streams')}>
          Streams
        </a>
        <a href={to('consumers')} aria-current={current('consumers')}>
          Consumers
        </a>
        <a href={to('pipes')} aria-current={current('pipes')}>
          Pipes <PipesInTrouble />
        </a>
        {isCluster() && (
          <a href={to('pods')} aria-current={current('pods')}>
            Pods
          </a>
        )}
      </nav>
      <div class="user">
        <span class="account" title={`Anabranch ${session.Version}`}>
          {session.AccountId} · {session.Region}
        </span>
        {session.IsReadOnly && <span>Read only</span>}
        <ThemeButton />
        {!session.IsAnonymous && session.User && (
          <span class="row">
            <span title={session.User}>{userName(session.User)}</span>
            {hasSignOutFailed && (
              <span class="text-Error" role="alert">
                You are still signed in. Try again.
              </span>
            )}
            <button type="button" class="button quiet" onClick={() => void signOut().catch(() => setSignOutFailed(true))}>
              Sign out
            </button>
          </span>
        )}
      </div>
    </header>
  );
}

function PipesInTrouble() {
  const { data } = usePolled('ListPipes', {}, 5);
  const errors = data?.Pipes.filter((pipe) => pipe.Level === 'Error').length ?? 0;
  if (errors === 0) return null;
  return (
    <span class="row" style={{ gap: '3px' }}>
      <LevelMark level="Error" />
      {count(errors)}
    </span>
  );
}

function ThemeButton() {
  const next = isDark.value ? 'light' : 'dark';
  return (
    <button
      type="button"
      class="icon-button"
      aria-label={`Use ${next} colours`}
      title={`Use ${next} colours`}
      onClick={() => (theme.value = next)}
    >
      <svg width="16" height="16" viewBox="0 0 16 16" aria-hidden="true">
        <circle cx="8" cy="8" r="6.2" fill="none" stroke="currentColor" stroke-width="1.4" />
        <path d="M8 1.8a6.2 6.2 0 0 1 0 12.4Z" fill="currentColor" />
      </svg>
    </button>
  );
}
