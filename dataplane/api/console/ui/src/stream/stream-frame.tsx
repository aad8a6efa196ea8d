/** The title and the tabs of a stream, and what its screens share. */

import type { ComponentChildren } from 'preact';
import { session } from '../api/client';
import { usePolled } from '../api/poll';
import type { StreamDetails } from '../api/types';
import { ErrorNotice } from '../components/error-notice';
import { Heading } from '../components/heading';
import { LevelMark } from '../components/level';
import { Message } from '../components/message';
import { duration, plural, shorten } from '../format';
import { ManageButtons, PurgeButton } from '../manage/buttons';
import { to } from '../router';

type Change = 'PutRecord' | 'SplitShard' | 'MergeShards' | 'UpdatePipe' | 'ResetConsumer' | 'PurgeStream';
type Action = Change | 'GetRecords' | 'ListStreamConsumers';

const CHANGES: Action[] = ['PutRecord', 'SplitShard', 'MergeShards', 'UpdatePipe', 'ResetConsumer', 'PurgeStream'];

/** Whether to show an action on this stream. */
export function may(stream: StreamDetails, action: Action): boolean {
  return stream.Allowed.includes(action) && !(session.value?.IsReadOnly && CHANGES.includes(action));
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
      return stream !== null && (stream.Queues.length > 0 || !session.value?.IsReadOnly);
    default:
      return true;
  }
}

type Props = {
  name: string;
  screen: Screen;
  children: (stream: StreamDetails, refresh: () => void) => ComponentChildren;
};

export function StreamFrame({ name, screen, children }: Props) {
  const { data: stream, error, refresh } = usePolled('DescribeStreamStatus', { StreamName: name }, 2);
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
        {stream && may(stream, 'PurgeStream') && <PurgeButton name={name} />}
        {stream && <ManageButtons kind="DataStream" name={name} />}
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
      {error && <ErrorNotice error={error} />}
      {stream && children(stream, refresh)}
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
