/** One shard: its traffic, its hottest keys, and what to do about them. */

import { usePolled } from '../api/queries';
import type { ShardDetails } from '../api/types';
import { DataNotice } from '../components/data-notice';
import { Heading } from '../components/heading';
import { LoadBar } from '../components/load-bar';
import { Time } from '../components/time';
import { percent, recordsPerSecond, shortShardId } from '../format';
import { to } from '../router';
import { HotKeys } from './hot-keys';
import { ReshardActions } from './reshard-actions';
import { TrafficChart } from './traffic-chart';

type Props = { stream: string; shard: string };

export function ShardPage({ stream, shard: id }: Props) {
  const { data: shard, error } = usePolled('DescribeShardStatus', { StreamName: stream, ShardId: id }, 2);
  const { data: details } = usePolled('DescribeStreamStatus', { StreamName: stream }, 2);
  return (
    <>
      <p class="path">
        <a href={to()}>Streams</a> / <a href={to('streams', stream)}>{stream}</a> /
      </p>
      <Heading title={`Shard ${shortShardId(id)}`} context={stream}>
        {shard && <State shard={shard} />}
      </Heading>
      <DataNotice data={shard} error={error} />
      {shard && (
        <div class="columns shard">
          <div class="column">
            <section class="card" aria-labelledby="traffic-title">
              <header>
                <h2 id="traffic-title">Traffic and limits</h2>
                {shard.ThrottledRecords > 0 && (
                  <span class="text-Warning">{recordsPerSecond(shard.ThrottledRecords)} records throttled</span>
                )}
              </header>
              <div class="body">
                <Traffic shard={shard} />
              </div>
            </section>
            <Facts stream={stream} shard={shard} />
          </div>
          <div class="column">
            <section class="card" aria-labelledby="keys-title">
              <header>
                <h2 id="keys-title">Hottest keys</h2>
                <small>share of the shard’s load</small>
              </header>
              <div class="body">
                <HotKeys keys={shard.HotKeys} />
              </div>
            </section>
            {details && <ReshardActions key={details.CreatedAt} stream={details} shard={shard} />}
          </div>
        </div>
      )}
    </>
  );
}

function State({ shard }: { shard: ShardDetails }) {
  if (shard.ClosedAt !== null) {
    return (
      <span class="muted">
        closed at <Time at={shard.ClosedAt} />
      </span>
    );
  }
  return (
    <span class="row shard-state">
      <LoadBar load={shard.Load} />
      <span class={shard.Load > 1 ? 'text-Error' : ''}>{percent(shard.Load)} of the write limit</span>
    </span>
  );
}

function Traffic({ shard }: { shard: ShardDetails }) {
  const curve = shard.Curve;
  if (!curve) return <p class="muted">No traffic in the last 15 minutes.</p>;
  const common = { start: curve.Start, step: curve.Step };
  const offered = curve.IncomingRecords.map((accepted, index) => accepted + (curve.ThrottledRecords[index] ?? 0));
  return (
    <>
      <TrafficChart title="In" unit="bytes" {...common} values={curve.IncomingBytes} limit={shard.Limits.WriteBytes} />
      <TrafficChart title="Records in, also throttled" unit="records" {...common} values={offered} limit={shard.Limits.WriteRecords} />
      <TrafficChart title="Out" unit="bytes" {...common} values={curve.OutgoingBytes} limit={shard.Limits.ReadBytes} />
    </>
  );
}

function Facts({ stream, shard }: { stream: string; shard: ShardDetails }) {
  return (
    <section class="card" aria-labelledby="facts-title">
      <header>
        <h2 id="facts-title">Facts</h2>
      </header>
      <dl class="facts body">
        <dt>Shard ID</dt>
        <dd class="mono">{shard.ShardId}</dd>
        <dt>Hash keys</dt>
        <dd class="mono">
          {shard.StartingHashKey} – {shard.EndingHashKey}
          <small> {percent(shard.To - shard.From)} of all</small>
        </dd>
        <dt>Opened</dt>
        <dd>{shard.OpenedAt === null ? '–' : <Time at={shard.OpenedAt} />}</dd>
        {shard.Parents.length > 0 && (
          <>
            <dt>{shard.Parents.length === 1 ? 'Split from' : 'Merged from'}</dt>
            <dd class="row">
              {shard.Parents.map((parent) => (
                <a key={parent} href={to('streams', stream, 'shards', parent)}>
                  {shortShardId(parent)}
                </a>
              ))}
            </dd>
          </>
        )}
        {shard.Replicas.length > 0 && (
          <>
            <dt>Replicas</dt>
            <dd>
              {shard.Replicas.map(({ PodName, IsLeader, Fault }) => (
                <div key={PodName}>
                  {PodName} {IsLeader && <small>leader</small>} {Fault && <small class="text-Error">{Fault}</small>}
                </div>
              ))}
              {!shard.Replicas.some((it) => it.IsLeader) && <small>The leader is unknown.</small>}
            </dd>
          </>
        )}
      </dl>
    </section>
  );
}
