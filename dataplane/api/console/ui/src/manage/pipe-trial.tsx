/** Shows what a pipe would do with the first records of its stream, as `anabranch pipe try` does. */

import { useEffect, useRef, useState } from 'preact/hooks';
import { messageOf } from '../api/client';
import type { Json } from '../api/manifests';
import type { Trial } from '../api/types';
import { Failure } from '../components/dialog';
import { Message } from '../components/message';
import { callFor } from './operations';

/** `version` changes with each edit, which hides the result for the earlier manifest. */
type Props = { manifests: () => Promise<Json[]>; version: string };

export function PipeTrial({ manifests, version }: Props) {
  const [result, setResult] = useState<{ trial: Trial; version: string } | null>(null);
  const [isBusy, setBusy] = useState(false);
  const outcome = useRef<HTMLDivElement>(null);
  useEffect(() => {
    if (result) outcome.current?.scrollIntoView({ block: 'nearest' });
  }, [result]);
  const run = async () => {
    if (isBusy) return;
    setBusy(true);
    setResult(null);
    try {
      setResult({ trial: await callFor('Pipe', 'TryPipe', { Manifests: await manifests() }), version });
    } catch (error) {
      setResult({ trial: { Records: [], Warnings: [], Error: messageOf(error) }, version });
    }
    setBusy(false);
  };
  return (
    <section class="trial" aria-label="Trial">
      <p>
        <button type="button" class="button" aria-disabled={isBusy} onClick={run}>
          {isBusy ? 'Trying…' : 'Try'}
        </button>{' '}
        <span class="muted">
          Shows what the pipe would do with the first records, and writes none. It can advance a sequence in PostgreSQL.
        </span>
      </p>
      <div ref={outcome} aria-live="polite">
        {result?.version === version && <Outcome trial={result.trial} />}
      </div>
    </section>
  );
}

function Outcome({ trial: { Records: records, Warnings: warnings, Error: error } }: { trial: Trial }) {
  return (
    <>
      {records.map((record, index) => (
        <p key={index} class="tried">
          <span class="mono">{record.Data}</span>
          <span class={record.IsRejected ? 'text-Error' : 'muted'}>{record.Effect}</span>
        </p>
      ))}
      {records.length === 0 && !error && <p>The stream has no records to try.</p>}
      {warnings.map((warning) => (
        <p key={warning} class="text-Warning">
          <Message text={warning} />
        </p>
      ))}
      {error && <Failure message={error} />}
    </>
  );
}
