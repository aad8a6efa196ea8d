/** What all screens share, and which screen an address shows. */

import { useQuery } from '@tanstack/preact-query';
import { answeredAt, isSignedIn, isUnreachable, loadSession, session } from './api/client';
import { AutoscalerPage } from './autoscaler/autoscaler-page';
import { Heading } from './components/heading';
import { AllConsumersPage } from './consumers/all-consumers-page';
import { AllPipesPage } from './consumers/all-pipes-page';
import { ConsumersPage } from './consumers/consumers-page';
import { moment } from './format';
import { TaskDialog, TaskReport } from './manage/task-dialog';
import { PodsPage } from './pods/pods-page';
import { QueuesPage } from './queues/queues-page';
import { RecordsPage } from './records/records-page';
import { path, to } from './router';
import { ShardPage } from './shard/shard-page';
import { SignInPage } from './sign-in';
import { StreamPage } from './stream/stream-page';
import { StreamsPage } from './streams/streams-page';
import { TopBar } from './top-bar';

export function App() {
  useQuery({ queryKey: ['session'], queryFn: () => loadSession().then(() => null), staleTime: Infinity });
  const isAllowed = session.value !== null && isSignedIn(session.value);
  return (
    <>
      {isAllowed && <TopBar session={session.value!} />}
      <div role="status">
        {isUnreachable.value && (
          <p class="connection">
            The server does not answer.{answeredAt !== null && ` This page shows the state of ${moment(answeredAt)}.`} It continues as
            soon as the server does.
          </p>
        )}
      </div>
      {session.value && (
        <main>
          {isAllowed ? (
            <>
              <TaskReport />
              <Screen />
              <TaskDialog />
            </>
          ) : (
            <SignInPage session={session.value} />
          )}
        </main>
      )}
    </>
  );
}

function Screen() {
  const [section, name, part, id] = path.value;
  if (section === undefined || (section === 'streams' && name === undefined)) return <StreamsPage />;
  if (section === 'consumers') return <AllConsumersPage />;
  if (section === 'pipes') return <AllPipesPage />;
  if (section === 'pods') return <PodsPage />;
  if (section === 'streams' && name !== undefined) {
    if (part === undefined) return <StreamPage key={name} name={name} />;
    if (part === 'shards' && id) return <ShardPage key={`${name} ${id}`} stream={name} shard={id} />;
    if (part === 'consumers') return <ConsumersPage key={name} stream={name} />;
    if (part === 'queues') return <QueuesPage key={name} stream={name} />;
    if (part === 'records') return <RecordsPage key={name} stream={name} />;
    if (part === 'autoscaler') return <AutoscalerPage key={name} stream={name} />;
  }
  return (
    <>
      <Heading title="There is no such page" />
      <p>
        <a href={to()}>All streams</a>
      </p>
    </>
  );
}
