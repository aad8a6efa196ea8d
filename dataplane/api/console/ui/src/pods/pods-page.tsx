/** Shard pods with their disks and replicas, and the shards that lack a replica. The worst come first. */

import { usePolled } from '../api/queries';
import type { PodList, PodStatus } from '../api/types';
import { DataNotice } from '../components/data-notice';
import { Heading } from '../components/heading';
import { LevelMark } from '../components/level';
import { bytes, count, shortShardId } from '../format';
import { to } from '../router';
import { Problems } from '../stream/problems';

const INTERNAL_PREFIX = 'anabranch.internal.';
const INTERNAL_TITLES: Record<string, string> = {
  'anabranch.internal.tables': 'Lease tables and pipes',
  'anabranch.internal.queues': 'State of queues',
};

export function PodsPage() {
  const { data, error } = usePolled('ListPodStatus', {}, 3);
  return (
    <>
      <Heading title="Pods" />
      <DataNotice data={data} error={error} />
      {data?.Pods.length === 0 && <p class="empty">There is no shard pod that you may see. A single server has none.</p>}
      <Problems stream="" problems={data?.Problems ?? []} />
      <div class="column">
        {data && data.Pods.length > 0 && <PodTable pods={data.Pods} />}
        {data && data.FaultCount > 0 && <Faults list={data} />}
      </div>
    </>
  );
}

const size = (value: number | null) => (value === null ? 'unknown' : bytes(value));

function PodTable({ pods }: { pods: PodStatus[] }) {
  return (
    <section class="card">
      <div class="scroll" role="region" aria-label="Shard pods" tabIndex={0}>
        <table class="table">
          <thead>
            <tr>
              <th scope="col">Pod</th>
              <th scope="col">State</th>
              {['Disk used', 'Disk free', 'Replicas caught up', 'Leads'].map((title) => (
                <th key={title} scope="col" class="number">
                  {title}
                </th>
              ))}
            </tr>
          </thead>
          <tbody>
            {pods.map((pod) => (
              <tr key={pod.PodName}>
                <th scope="row">{pod.PodName}</th>
                <td>
                  <LevelMark level={pod.Level} /> {pod.State}
                </td>
                <td class="number">{size(pod.UsedBytes)}</td>
                <td class="number">{size(pod.FreeBytes)}</td>
                <td class="number">
                  {count(pod.CaughtUp)} of {count(pod.Replicas)}
                </td>
                <td class="number">{count(pod.Leaders)}</td>
              </tr>
            ))}
          </tbody>
        </table>
      </div>
    </section>
  );
}

function Faults({ list }: { list: PodList }) {
  const leftOut = list.FaultCount - list.Faults.length;
  return (
    <>
      <ul class="problems" aria-label="Shards with a problem">
        {list.Faults.map(({ StreamName: stream, ShardId: shard, Level: level, Text: text }) => (
          <li key={`${stream} ${shard}`} class={level}>
            <LevelMark level={level} />
            <p>{text}</p>
            {stream.startsWith(INTERNAL_PREFIX) ? (
              <span>{INTERNAL_TITLES[stream] ?? stream}</span>
            ) : (
              <a href={to('streams', stream, 'shards', shard)}>
                {stream}, shard {shortShardId(shard)} →
              </a>
            )}
          </li>
        ))}
      </ul>
      {leftOut > 0 && <p class="muted">And {count(leftOut)} more shards.</p>}
    </>
  );
}
