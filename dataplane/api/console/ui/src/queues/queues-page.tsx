/** The queues of a stream: what waits in them, and their dead letters. */

import { session } from '../api/client';
import type { Backlog, Problem, QueueStatus } from '../api/types';
import { LevelMark } from '../components/level';
import { Message } from '../components/message';
import { RoleText } from '../components/role';
import { useScrollTarget } from '../components/scroll-target';
import { DeadLetters } from '../dead-letters/dead-letters';
import { queueSource } from '../dead-letters/queue-source';
import { count, duration, shorten } from '../format';
import { CreateButton, ManageButtons } from '../manage/buttons';
import { StreamFrame, may } from '../stream/stream-frame';

export function QueuesPage({ stream }: { stream: string }) {
  return (
    <StreamFrame name={stream} screen="queues">
      {(details) => (
        <>
          <div class="tab-action">
            <CreateButton kind="Queue" stream={stream} isAllowed={may(details, 'CreateQueue')} />
          </div>
          {details.Queues.length === 0 && (
            <p class="empty">
              This stream has no queue{session.value?.IsLimited && ' that you may see'}. A queue delivers the records to any
              number of workers, which acknowledge each record.
            </p>
          )}
          <div class="column">
            {details.Queues.map((queue) => (
              <QueueCard
                key={queue.QueueARN}
                queue={queue}
                problems={details.Problems.filter((it) => it.Screen === 'stream' && it.Name === queue.QueueName)}
              />
            ))}
          </div>
        </>
      )}
    </StreamFrame>
  );
}

const FIGURES: [string, (backlog: Backlog) => string][] = [
  ['Visible', (it) => count(it.Visible)],
  ['In flight', (it) => count(it.InFlight)],
  ['Dead letters', (it) => count(it.DeadLetters)],
  ['Oldest record', (it) => (it.Visible + it.InFlight === 0 ? 'none' : duration(it.OldestSeconds))],
];

/** Why the user cannot look at the dead letters. */
function obstacleOf({ Allowed: allowed }: QueueStatus): string | null {
  if (session.value?.IsReadOnly) return 'Looking at dead letters counts as a receive, so a read-only console does not show them.';
  const mayLook = allowed.includes('ReceiveDeadLetterQueueRecords') && allowed.includes('UpdateDeadLetterQueueRecordsVisibility');
  return mayLook ? null : 'You may not look at the dead letters of this queue.';
}

function QueueCard({ queue, problems }: { queue: QueueStatus; problems: Problem[] }) {
  const target = useScrollTarget(queue.QueueName);
  const { Backlog: backlog } = queue;
  const hasDeadLetters = backlog !== null && backlog.DeadLetters > 0;
  const obstacle = obstacleOf(queue);
  return (
    <section class="card queue" {...target} aria-label={queue.QueueName}>
      <header>
        <h2>
          {(backlog || queue.Level !== 'Ok') && <LevelMark level={queue.Level} />} {queue.QueueName}
        </h2>
        {queue.Status === 'CREATING' && <small>creating</small>}
        <RoleText role={queue.Role} />
        <span class="end">
          <ManageButtons
            kind="Queue"
            name={queue.QueueName}
            mayEdit={queue.Allowed.includes('UpdateQueue')}
            mayDelete={queue.Allowed.includes('DeleteQueue')}
          />
        </span>
      </header>
      <div class="body">
        <dl class="facts">
          {FIGURES.map(([title, figure]) => (
            <>
              <dt>{title}</dt>
              <dd>{backlog ? figure(backlog) : 'unknown'}</dd>
            </>
          ))}
          <dt>ARN</dt>
          <dd class="mono">{queue.QueueARN}</dd>
        </dl>
        {problems.map((problem) => (
          <p key={problem.Text}>
            <span class={`text-${problem.Level}`}>
              <Message text={shorten(problem.Text)} />
            </span>{' '}
            <span class="muted">
              <Message text={problem.Advice} />
            </span>
          </p>
        ))}
        {obstacle ? (
          hasDeadLetters && <p class="muted">{obstacle}</p>
        ) : (
          <DeadLetters source={queueSource(queue)} />
        )}
      </div>
    </section>
  );
}
