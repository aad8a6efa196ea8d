/** The consumers of all streams, slowest first. */

import { session } from '../api/client';
import { usePolled } from '../api/queries';
import type { Consumer, Pipe } from '../api/types';
import { DataNotice } from '../components/data-notice';
import { Heading } from '../components/heading';
import { LagText, isBehind, lowerBound } from '../components/lag';
import { LevelMark } from '../components/level';
import { RoleText, isConflict } from '../components/role';
import { useVisibleRows } from '../components/visible-rows';
import { plural } from '../format';
import { to } from '../router';
import { LagBars } from './shard-lags';

const PHASES: Record<NonNullable<Pipe['Phase']>, string> = {
  Running: '',
  Paused: 'paused',
  Starting: 'starting',
  TargetUnavailable: 'waits for its target',
  NotRunning: 'not running',
  Blocked: 'blocked',
};

export function AllConsumersPage() {
  const { data, error } = usePolled('ListConsumers', {}, 5);
  return (
    <>
      <Heading title="Consumers">
        <span class="muted">slowest first</span>
      </Heading>
      <DataNotice data={data} error={error} />
      {data?.Consumers.length === 0 && (
        <p class="empty">{session.value?.IsLimited ? 'There is no consumer that you may see.' : 'No consumer is known.'}</p>
      )}
      {data && data.Consumers.length > 0 && <ConsumerTable consumers={data.Consumers} />}
    </>
  );
}

function ConsumerTable({ consumers }: { consumers: Consumer[] }) {
  // A blocked pipe is no slow consumer yet, so its own status decides.
  const { data } = usePolled('ListPipes', {}, 5);
  const pipes = new Map(data?.Pipes.map((pipe) => [pipe.PipeName, pipe]));
  const { body, first, last, before, after } = useVisibleRows(consumers.length);
  return (
    <table class="table long all-consumers" aria-rowcount={consumers.length + 1}>
      <thead>
        <tr>
          <th scope="col">Consumer</th>
          <th scope="col" class="lag">
            Behind
          </th>
          <th scope="col">Stream</th>
          <th scope="col" class="shards">
            By shard
          </th>
          <th scope="col" class="workers">
            Read by
          </th>
        </tr>
      </thead>
      <tbody ref={body}>
        {before > 0 && <tr class="space" aria-hidden="true" style={{ height: `${before}px` }} />}
        {consumers.slice(first, last).map((consumer) => (
          <Row
            key={`${consumer.StreamName} ${consumer.Kind} ${consumer.ConsumerName}`}
            consumer={consumer}
            pipe={consumer.Kind === 'Pipe' ? pipes.get(consumer.ConsumerName) : undefined}
          />
        ))}
        {after > 0 && <tr class="space" aria-hidden="true" style={{ height: `${after}px` }} />}
      </tbody>
    </table>
  );
}

function Row({ consumer, pipe }: { consumer: Consumer; pipe: Pipe | undefined }) {
  const { ConsumerName: name, StreamName: stream } = consumer;
  const owners = [...new Set(consumer.Shards.flatMap((shard) => shard.Owner ?? []))];
  const isSlow = isBehind(lowerBound(consumer.Shards), consumer);
  const own = consumer.Kind === 'Pipe' ? pipe?.Level : consumer.Lag && 'Ok';
  const level = own !== 'Error' && (isSlow || isConflict(consumer.Role)) ? 'Warning' : own;
  return (
    <tr>
      <th scope="row" title={name}>
        {level && <LevelMark level={level} />}{' '}
        {stream === null ? name : <a href={`${to('streams', stream, 'consumers')}#${encodeURIComponent(name)}`}>{name}</a>}{' '}
        <RoleText role={consumer.Role} /> {pipe?.Phase && <small>{PHASES[pipe.Phase]}</small>}
      </th>
      <td class={isSlow ? 'text-Error' : ''}>
        <LagText lag={consumer.Lag} shards={consumer.Shards} />
      </td>
      <td title={stream ?? undefined}>{stream && <a href={to('streams', stream)}>{stream}</a>}</td>
      <td class="shards">
        <LagBars shards={consumer.Shards} isSlow={isSlow} />
      </td>
      <td class="workers muted">{owners.length === 1 ? owners[0] : owners.length > 0 && plural(owners.length, 'worker')}</td>
    </tr>
  );
}
