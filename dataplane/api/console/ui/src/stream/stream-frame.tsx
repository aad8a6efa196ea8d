/** The title and the tabs of a stream, and what its screens share. */

import { type ComponentChildren, Fragment } from 'preact';
import { useEffect, useRef } from 'preact/hooks';
import { session } from '../api/client';
import { usePolled } from '../api/queries';
import type { StreamDetails } from '../api/types';
import { DataNotice } from '../components/data-notice';
import { Heading } from '../components/heading';
import { LevelMark } from '../components/level';
import { Message } from '../components/message';
import { duration, plural, shorten } from '../format';
import { ManageButtons, PurgeButton } from '../manage/buttons';
import { replacedText } from '../manage/operations';
import { task } from '../manage/task';
import { to } from '../router';

const READS = ['GetRecords', 'ListStreamConsumers'] as const;

type Change = 'PutRecord' | 'SplitShard' | 'MergeShards' | 'UpdatePipe' | 'ResetConsumer' | 'CreateQueue';
type Action = (typeof READS)[number] | Change | 'EditStream' | 'PurgeStream' | 'DeleteStream';

/** Whether to offer an action: the user has the permission, and the stream is in a state that allows it. */
export function may(stream: StreamDetails, action: Action): boolean {
  if (!stream.Allowed.includes(action)) return false;
  if (READS.some((read) => read === action)) return true;
  if (session.value?.IsReadOnly || stream.Status === 'DELETING') return false;
  const isReshard = action === 'SplitShard' || action === 'MergeShards';
  return !isReshard || (stream.Mode !== 'ON_DEMAND' && stream.Status === 'ACTIVE');
}

type Screen = 'overview' | 'records' | 'consumers' | 'queues' | 'autoscaler';

const TITLES: Record<Screen, string> = {
  overview: 'Overview',
  records: 'Records',
  consumers: 'Consumers and pipes',
  queues: 'Queues',
  autoscaler: 'Autoscaler',
};

function hasTab(screen: Screen, stream: StreamDetails | null): boolean {
  switch (screen) {
    case 'records':
      return stream !== null && (may(stream, 'GetRecords') || may(stream, 'PutRecord'));
    case 'consumers':
      return stream !== null && may(stream, 'ListStreamConsumers');
    case 'queues':
      return stream !== null && (stream.Queues.length > 0 || may(stream, 'CreateQueue'));
    default:
      return true;
  }
}

type Props = {
  name: string;
  screen: Screen;
  children: (stream: StreamDetails) => ComponentChildren;
};

export function StreamFrame({ name, screen, children }: Props) {
  const { data: stream, error } = usePolled('DescribeStreamStatus', { StreamName: name }, 2);
  // An open dialog is about this stream, and not about a later one with its name.
  useEffect(() => (stream ? () => void (task.value = null) : undefined), [stream?.CreatedAt]);
  const first = useRef(stream);
  if (first.current?.StreamName !== name) first.current = stream;
  const isReplaced = stream !== null && stream.CreatedAt !== first.current?.CreatedAt;
  const screens = (Object.keys(TITLES) as Screen[]).filter((it) => it === screen || hasTab(it, stream));
  return (
    <>
      <p class="path">
        <a href={to()}>Streams</a> /
      </p>
      <Heading title={name} context={screen === 'overview' ? undefined : TITLES[screen]}>
        {stream && !(screen === 'overview' && stream.Problems.length > 0) && (
          <span class={`row text-${stream.Health.Level}`}>
            <LevelMark level={stream.Health.Level} />
            <span>
              <Message text={shorten(stream.Health.Text)} />
            </span>
          </span>
        )}
        {stream && <Settings stream={stream} />}
        {stream && may(stream, 'PurgeStream') && <PurgeButton stream={stream} />}
        {stream && (
          <ManageButtons kind="DataStream" name={name} mayEdit={may(stream, 'EditStream')} mayDelete={may(stream, 'DeleteStream')} />
        )}
      </Heading>
      <nav class="tabs" aria-label={name}>
        {screens.map((it) => (
          <a
            key={it}
            href={it === 'overview' ? to('streams', name) : to('streams', name, it)}
            aria-current={it === screen ? 'page' : undefined}
          >
            {TITLES[it]}
          </a>
        ))}
      </nav>
      <DataNotice data={stream} error={error} />
      {isReplaced && (
        <p class="notice" role="alert">
          {replacedText('DataStream', name)} This page shows the new one.
        </p>
      )}
      {stream && <Fragment key={stream.CreatedAt}>{children(stream)}</Fragment>}
    </>
  );
}

const Settings = ({ stream }: { stream: StreamDetails }) => (
  <small class="end">
    {stream.Status !== 'ACTIVE' && `${stream.Status.toLowerCase()} · `}
    {stream.Replicas !== null && `${plural(stream.Replicas, 'replica')} · `}
    {stream.Mode === 'ON_DEMAND' ? 'on-demand' : 'provisioned'} · records are kept for {duration(stream.RetentionHours * 3600)} ·{' '}
    {stream.IsEncrypted ? 'encrypted' : 'not encrypted'}
  </small>
);
