import { session } from '../api/client';
import { CopyButton } from '../components/copy-button';
import { CreateButton } from '../manage/buttons';

const COMMAND = 'anabranch streams create orders';

export const NoStreams = () => (
  <div class="empty">
    <p>
      {session.value?.IsLimited
        ? 'There is no stream that you may see. That needs the permission kinesis:DescribeStreamSummary.'
        : 'There is no stream yet. A stream keeps the records that producers put, for any number of consumers.'}
    </p>
    <p>
      <CreateButton kind="DataStream" isAllowed={session.value?.MayCreateStreams} isPrimary={!session.value?.IsLimited} />
    </p>
    {!session.value?.IsLimited && (
      <p>
        In a terminal: <code>{COMMAND}</code> <CopyButton text={() => COMMAND} label="Copy" />
      </p>
    )}
  </div>
);
