/** One line about a consumer or a pipe. What needs more room is below it. */

import type { ComponentChildren } from 'preact';
import { useState } from 'preact/hooks';
import type { Consumer, Lag, Level, SiteRole } from '../api/types';
import { LagText } from '../components/lag';
import { LevelMark } from '../components/level';
import { RoleText } from '../components/role';
import { useScrollTarget } from '../components/scroll-target';
import { LagBars, ShardLags } from './shard-lags';

type Props = {
  name: string;
  /** Null if it is unknown. */
  level: Level | null;
  kind: ComponentChildren;
  role: SiteRole | null;
  lag: Lag | null;
  /** Replaces the text for `lag`. */
  lagText?: ComponentChildren;
  stream: string;
  shards: Consumer['Shards'];
  isOpen: boolean;
  actions: ComponentChildren;
  children?: ComponentChildren;
};

export function ReaderCard({ name, level, kind, role, lag, lagText, stream, shards, isOpen, actions, children }: Props) {
  const target = useScrollTarget(name);
  const [isExpanded, setExpanded] = useState(isOpen);
  const isSlow = level !== null && level !== 'Ok';
  return (
    <section class="card reader" {...target} aria-label={name}>
      <header>
        <div class="row">
          <h2>
            {level && <LevelMark level={level} />} {name}
          </h2>
          <small>{kind}</small>
          <RoleText role={role} />
        </div>
        <span class={`lag ${isSlow ? `text-${level}` : ''}`}>
          {lagText ?? <LagText lag={lag} shards={shards} />}
        </span>
        {shards.length === 0 ? (
          <span />
        ) : (
          <button type="button" class="button quiet" aria-expanded={isExpanded} onClick={() => setExpanded(!isExpanded)}>
            <LagBars shards={shards} isSlow={isSlow} />
            By shard
          </button>
        )}
        <div class="actions">{actions}</div>
      </header>
      {children}
      {isExpanded && shards.length > 0 && <ShardLags stream={stream} shards={shards} />}
    </section>
  );
}
