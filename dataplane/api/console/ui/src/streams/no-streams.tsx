import { session } from '../api/client';
import { CopyButton } from '../components/copy-button';

const COMMAND = 'anabranch streams create orders';

export function NoStreams() {
  if (session.value?.IsLimited) {
    return <p class="empty">There is no stream that you may see. That needs the permission kinesis:DescribeStreamSummary.</p>;
  }
  return (
    <div class="empty">
      <p>There is no stream yet. This command creates one:</p>
      <p>
        <code>{COMMAND}</code> <CopyButton text={() => COMMAND} label="Copy" />
      </p>
    </div>
  );
}
