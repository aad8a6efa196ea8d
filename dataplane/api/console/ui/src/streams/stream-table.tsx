import type { StreamStatus } from '../api/types';
import { CurveLine } from '../components/curve';
import { isBehind } from '../components/lag';
import { LevelMark } from '../components/level';
import { Message } from '../components/message';
import { useVisibleRows } from '../components/visible-rows';
import { bytes, bytesPerSecond, count, duration, shorten } from '../format';
import { to } from '../router';
import { type Column, type Order, storedBytes } from './order';

export const COLUMNS: { column: Column; title: string; isNumber?: boolean }[] = [
  { column: 'name', title: 'Name' },
  { column: 'health', title: 'Health' },
  { column: 'shards', title: 'Shards', isNumber: true },
  { column: 'size', title: 'Size', isNumber: true },
  { column: 'in', title: 'In', isNumber: true },
  { column: 'out', title: 'Out', isNumber: true },
  // Applications often store a checkpoint only once a minute, so they can be further than this says.
  { column: 'lag', title: 'Slowest consumer, by checkpoint' },
];

type Props = { streams: StreamStatus[]; order: Order; onOrder: (column: Column) => void };

export function StreamTable({ streams, order, onOrder }: Props) {
  const { body, first, last, before, after } = useVisibleRows(streams.length);
  const longest = streams.reduce((length, stream) => Math.max(length, stream.StreamName.length), 0);
  return (
    <table class="table long streams" style={{ '--name-length': String(longest) }} aria-rowcount={streams.length + 1}>
      <thead>
        <tr>
          {COLUMNS.map(({ column, title, isNumber }) => {
            const isAscending = (column === 'name') !== order.isReversed;
            const direction = order.column === column ? (isAscending ? 'ascending' : 'descending') : undefined;
            return (
              <th key={column} scope="col" class={`${column} ${isNumber ? 'number' : ''}`} aria-sort={direction}>
                <button type="button" class="sort" onClick={() => onOrder(column)}>
                  {title}
                </button>
              </th>
            );
          })}
        </tr>
      </thead>
      <tbody ref={body}>
        {before > 0 && <tr class="space" aria-hidden="true" style={{ height: `${before}px` }} />}
        {streams.slice(first, last).map((stream, index) => (
          <Row key={stream.StreamName} stream={stream} place={first + index + 2} />
        ))}
        {after > 0 && <tr class="space" aria-hidden="true" style={{ height: `${after}px` }} />}
      </tbody>
    </table>
  );
}

function Row({ stream, place }: { stream: StreamStatus; place: number }) {
  const { Health: health, Curve: curve, WorstConsumer: worst } = stream;
  const href = to('streams', stream.StreamName);
  const size = storedBytes(stream);
  return (
    <tr aria-rowindex={place}>
      <th scope="row" class="name">
        <div>
          <LevelMark level={health.Level} />
          <a href={href} title={stream.StreamName}>
            {stream.StreamName}
          </a>
        </div>
      </th>
      <td class={`health text-${health.Level}`} title={shorten(health.Text).replaceAll('`', '')}>
        <Message text={stream.Status === 'ACTIVE' || health.Level !== 'Ok' ? shorten(health.Text) : stream.Status.toLowerCase()} />
      </td>
      <td class="shards number">
        <a href={`${href}#reshards`} title="Why this number of shards">
          {count(stream.OpenShards)}
        </a>
      </td>
      <td class="size number" title="On all volumes and in the bucket">
        {size === null ? <span class="muted">unknown</span> : `${stream.Size?.UnknownShards ? '≥ ' : ''}${bytes(size)}`}
      </td>
      <Traffic name="in" rate={stream.IncomingBytes} values={curve?.IncomingBytes} />
      <Traffic name="out" rate={stream.OutgoingBytes} values={curve?.OutgoingBytes} />
      <td class="lag">
        {!worst && stream.HasUnknownLag && <span class="muted">unknown</span>}
        {worst && (
          <div>
            <span class={isBehind(worst.Lag, worst) ? 'text-Error' : 'muted'}>{duration(worst.Lag.Seconds)}</span>
            <a href={`${to('streams', stream.StreamName, 'consumers')}#${encodeURIComponent(worst.ConsumerName)}`}>
              {worst.ConsumerName}
            </a>
          </div>
        )}
      </td>
    </tr>
  );
}

function Traffic({ name, rate, values }: { name: string; rate: number; values: number[] | undefined }) {
  return (
    <td class={`${name} number traffic`}>
      <div>
        {values?.some((value) => value > 0) && <CurveLine values={values} width={56} />}
        <span class={rate > 0 ? '' : 'muted'}>{rate > 0 ? bytesPerSecond(rate) : '–'}</span>
      </div>
    </td>
  );
}
