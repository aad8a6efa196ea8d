/** All streams: those that need someone come first. */

import { useEffect, useMemo, useRef } from 'preact/hooks';
import { session } from '../api/client';
import { usePolled } from '../api/queries';
import type { StreamStatus } from '../api/types';
import { DataNotice } from '../components/data-notice';
import { Heading } from '../components/heading';
import { count } from '../format';
import { CreateButton } from '../manage/buttons';
import { query, setQuery } from '../router';
import { NoStreams } from './no-streams';
import { type Column, type Order, healthRank, sortStreams } from './order';
import { COLUMNS, StreamTable } from './stream-table';
import { Totals } from './totals';

/** Rows keep their place for this long while their numbers change. */
const ORDER_SECONDS = 30;

const orderOf = (text: string | null): Order => ({
  column: COLUMNS.find(({ column }) => column === text?.replace('-', ''))?.column ?? 'health',
  isReversed: text?.startsWith('-') ?? false,
});

export function StreamsPage() {
  const { data, error } = usePolled('ListStreamStatus', {}, 5);
  const search = query.value.get('search') ?? '';
  const sort = query.value.get('sort');
  const streams = useSteadyOrder(data?.Streams ?? [], search, sort, data?.Now ?? 0);
  // The empty page has a button of its own.
  const isFirstUse = data === null || data.Streams.length === 0;

  const changeOrder = (column: Column) => {
    const order = orderOf(sort);
    setQuery({ sort: order.column === column && !order.isReversed ? `-${column}` : column });
  };
  return (
    <>
      <Heading title="Streams">
        <SearchBox value={search} />
        {!isFirstUse && <CreateButton kind="DataStream" isAllowed={session.value?.MayCreateStreams} />}
      </Heading>
      <DataNotice data={data} error={error} />
      {data && <Totals streams={data.Streams} backup={data.Backup} />}
      {data?.Streams.length === 0 && <NoStreams />}
      {data && data.Streams.length > 0 && <StreamTable streams={streams} order={orderOf(sort)} onOrder={changeOrder} />}
      {search && data && (
        <p class="muted found" role="status">
          {count(streams.length)} of {count(data.Streams.length)} streams
        </p>
      )}
    </>
  );
}

function useSteadyOrder(streams: StreamStatus[], search: string, sort: string | null, now: number): StreamStatus[] {
  const levels = streams.map((stream) => `${stream.StreamName} ${healthRank(stream)}`).join(' ');
  const period = Math.floor(now / 1000 / ORDER_SECONDS);
  const names = useMemo(() => {
    const words = search.toLowerCase().split(/\s+/);
    const found = streams.filter((stream) => words.every((word) => stream.StreamName.toLowerCase().includes(word)));
    return sortStreams(found, orderOf(sort)).map((stream) => stream.StreamName);
  }, [levels, period, search, sort]);
  const byName = new Map(streams.map((stream) => [stream.StreamName, stream]));
  return names.flatMap((name) => byName.get(name) ?? []);
}

function SearchBox({ value }: { value: string }) {
  const input = useRef<HTMLInputElement>(null);
  useEffect(() => {
    const focus = (event: KeyboardEvent) => {
      const isTyping = event.target instanceof Element && event.target.closest('input, textarea, select, dialog');
      if (event.key !== '/' || isTyping || event.ctrlKey || event.metaKey) return;
      event.preventDefault();
      input.current?.select();
    };
    document.addEventListener('keydown', focus);
    return () => document.removeEventListener('keydown', focus);
  }, []);
  return (
    <input
      ref={input}
      class="search end"
      type="search"
      value={value}
      placeholder="Find a stream   /"
      aria-label="Find a stream"
      aria-keyshortcuts="/"
      onInput={(event) => setQuery({ search: event.currentTarget.value })}
    />
  );
}
