/** What the autoscaler of a stream sees, what it did, and what it would do. */

import type { Autoscaling, HotKey, ScheduledWindow, StreamDetails } from '../api/types';
import { CopyButton } from '../components/copy-button';
import { LevelMark } from '../components/level';
import { Message } from '../components/message';
import { Ago, Time } from '../components/time';
import { count, percent, plural, shardCount, shorten } from '../format';
import { aboutHotKey, readable } from '../stream/reasons';
import { ReshardList } from '../stream/reshard-list';
import { StreamFrame } from '../stream/stream-frame';

export function AutoscalerPage({ stream }: { stream: string }) {
  return (
    <StreamFrame name={stream} screen="autoscaler">
      {(details) => <Content stream={details} />}
    </StreamFrame>
  );
}

const Content = ({ stream }: { stream: StreamDetails }) => (
  <div class="columns">
    {stream.Autoscaling ? (
      <Decision autoscaling={stream.Autoscaling} keys={stream.HottestKeys?.Keys ?? []} now={stream.Now} />
    ) : (
      <Off />
    )}
    <ReshardList reshards={stream.Reshards} openShards={stream.OpenShards} />
  </div>
);

const MANIFEST = 'spec:\n  autoscaling: {minShards: 2, maxShards: 64}\n';

const Off = () => (
  <section class="card" aria-labelledby="off-title">
    <header>
      <h2 id="off-title">Autoscaling is off for this stream</h2>
    </header>
    <div class="body">
      <p>This setting in the manifest of the DataStream turns it on:</p>
      <pre class="code">{MANIFEST}</pre>
      <CopyButton text={() => MANIFEST} label="Copy" />
    </div>
  </section>
);

function next(it: Autoscaling): string {
  const change = it.RecommendedShards - it.OpenShards;
  const what =
    change === 0
      ? `Keep ${plural(it.OpenShards, 'shard')}`
      : `Go from ${count(it.OpenShards)} to ${plural(it.RecommendedShards, 'shard')}`;
  if (it.IsPaused) return `${what}, but autoscaling is paused`;
  if (it.IsDryRun) return `${what}, but it only reports (dryRun)`;
  return what;
}

function Decision({ autoscaling: it, keys, now }: { autoscaling: Autoscaling; keys: HotKey[]; now: number }) {
  return (
    <section class="card" aria-labelledby="decision-title">
      <header>
        <h2 id="decision-title">{next(it)}</h2>
        {it.Waiting && <small>waits: {it.Waiting}</small>}
      </header>
      <div class="body">
        <Scale autoscaling={it} />
        {[it.Limited && shorten(it.Limited), it.InvalidWindows, ...it.HotKeys.map((finding) => aboutHotKey(finding, keys))].map(
          (text) =>
            text && (
              <p key={text} class="finding">
                <LevelMark level="Warning" /> <Message text={text} />
              </p>
            ),
        )}
        <dl class="facts">
          <dt>Write load</dt>
          <dd>
            {shardCount(it.Load)} times the write limit of a shard, {percent(it.ThrottledShare)} of it throttled
          </dd>
          <dt>Limits</dt>
          <dd>
            {count(it.MinShards)} to {plural(it.MaxShards, 'shard')}
          </dd>
          <WindowFact title="Active window" window={it.ActiveWindow} />
          <WindowFact title="Next window" window={it.NextWindow} />
          <dt>Last decision</dt>
          <dd>
            {it.LastDecisionAt && (
              <>
                <Ago at={it.LastDecisionAt} now={now} />:{' '}
              </>
            )}
            {it.LastDecision ? readable(it.LastDecision) : 'none yet'}
          </dd>
          <dt>Next merge</dt>
          <dd>{it.NextMergeAt ? <>not before {<Time at={it.NextMergeAt} />}</> : 'none at this load'}</dd>
        </dl>
      </div>
    </section>
  );
}

const WindowFact = ({ title, window: it }: { title: string; window: ScheduledWindow | null }) =>
  it && (
    <>
      <dt>{title}</dt>
      <dd>
        {it.Name}: at least {plural(it.MinShards, 'shard')} from <Time at={it.Start} /> to <Time at={it.End} />
      </dd>
    </>
  );

/** The load beside the number of shards. */
function Scale({ autoscaling: it }: { autoscaling: Autoscaling }) {
  const end = Math.max(it.OpenShards, it.RecommendedShards, it.Load) * 1.1;
  const bars = [
    { title: 'Load', shards: it.Load, colour: 'var(--ok)' },
    { title: 'Open shards', shards: it.OpenShards, colour: 'var(--bar)' },
    { title: 'Recommended', shards: it.RecommendedShards, colour: 'var(--bar)' },
  ];
  return (
    <ul class="scale">
      {bars.map(({ title, shards, colour }) => (
        <li key={title}>
          <span class="muted">{title}</span>
          <i style={{ width: `${(shards / end) * 100}%`, background: colour }} aria-hidden="true" />
          <b>{shardCount(shards)}</b>
        </li>
      ))}
    </ul>
  );
}
