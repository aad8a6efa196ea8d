/** The common fields of a pipe and of its common targets. */

import type { ComponentChildren } from 'preact';
import { useContext, useRef } from 'preact/hooks';
import { isCluster } from '../api/client';
import type { Json } from '../api/manifests';
import { usePolled } from '../api/queries';
import { ChoiceField, DraftContext, Input, Select, TextField } from './fields';
import { textAt, valueAt, withValue } from './manifest';
import { type FilterDraft, FilterField } from './pipe-filter';
import { CREDENTIALS, type SecretEntries, targetOf } from './pipe-secret';

/** The list of the streams that inputs suggest. */
const STREAMS = 'stream-names';
const SUGGESTIONS_MAX = 1000;

const TARGETS: Record<string, string> = {
  stream: 'Another stream',
  postgresql: 'PostgreSQL',
  s3: 'Files in S3',
  webhook: 'Webhook',
  function: 'Function',
  opensearch: 'OpenSearch',
  http: 'HTTP, in the format of Firehose',
  iceberg: 'Iceberg',
  redshift: 'Redshift',
  sns: 'SNS',
  alertmanager: 'Alertmanager',
};

/** The targets whose batches wait by default, so that their files are large. */
const FILE_TARGETS = new Set(['s3', 'iceberg', 'redshift']);

type Secret = { entries: SecretEntries; onEntries: (entries: SecretEntries) => void };

export function PipeFields({ filter, entries, onEntries }: Secret & { filter: FilterDraft }) {
  const { manifest, stored, change } = useContext(DraftContext);
  const { data } = usePolled('ListStreamStatus', {}, 0);
  const target = targetOf(manifest);
  // The arrow keys choose each target on their way, which must not lose the fields of any.
  const drafts = useRef<Record<string, Json | undefined>>({});
  const chooseTarget = (next: string) => {
    drafts.current[target] = valueAt(manifest, `spec.to.${target}`);
    onEntries({});
    change(withValue(manifest, 'spec.to', { [next]: drafts.current[next] ?? {} }));
  };
  return (
    <>
      <div class="pair">
        {valueAt(manifest, 'spec.source') === undefined ? (
          <TextField path="spec.stream" label="Source stream" list={STREAMS} required />
        ) : (
          <TextField path="spec.source.arn" label="ARN of the source" required />
        )}
        <ChoiceField
          path="spec.from"
          label="Start"
          options={{ TrimHorizon: 'From the oldest record', Latest: 'With new records only' }}
          hint={stored && 'A change resets the position.'}
        />
      </div>
      <FilterField filter={filter} />
      <Select label="Target" value={target} options={TARGETS} onChoice={chooseTarget} />
      <div class="target" key={target}>
        {targetFields(target)}
        <CredentialFields target={target} entries={entries} onEntries={onEntries} />
      </div>
      <TextField
        path="spec.batch.window"
        label="Batch window"
        placeholder={FILE_TARGETS.has(target) ? '5m' : 'no wait'}
        hint="How long records wait for their batch to fill, such as 30s."
      />
      <div class="pair">
        <TextField
          path="spec.retry.attempts"
          type="number"
          label="Retries of a rejected record"
          placeholder="no limit"
          hint="Without a limit, the record blocks its shard."
        />
        <TextField
          path="spec.onFailure.stream"
          label="Dead-letter stream"
          list={STREAMS}
          hint={
            valueAt(manifest, 'spec.onFailure.s3')
              ? 'Dead letters go to a bucket.'
              : 'Without one, the record is discarded at the limit.'
          }
        />
      </div>
      <datalist id={STREAMS}>
        {data?.Streams.slice(0, SUGGESTIONS_MAX).map(({ StreamName: name }) => (
          <option key={name} value={name} />
        ))}
      </datalist>
    </>
  );
}

function targetFields(target: string): ComponentChildren {
  const at = (field: string) => `spec.to.${target}.${field}`;
  switch (target) {
    case 'stream':
      return <TextField path={at('name')} label="Target stream" list={STREAMS} required />;
    case 'postgresql':
      return (
        <>
          <TextField path={at('url')} label="URL" placeholder="postgresql://user@host:5432/database" required />
          <div class="pair">
            <TextField path={at('table')} label="Table" required />
            <TextField path={at('upsert.key')} type="list" label="Key columns, for upserts" placeholder="none: insert rows" />
          </div>
        </>
      );
    case 's3':
      return (
        <>
          <div class="pair">
            <TextField path={at('bucket')} label="Bucket" required />
            <TextField path={at('prefix')} label="Prefix" />
          </div>
          <div class="pair">
            <TextField path={at('endpoint')} label="Endpoint" placeholder="that of AWS" />
            <TextField path={at('region')} label="Region" placeholder="us-east-1" />
          </div>
          <ChoiceField
            path={at('format')}
            label="Format"
            options={{ JsonLines: 'JSON Lines', Parquet: 'Parquet', Text: 'Text', Raw: 'Raw' }}
          />
        </>
      );
    case 'opensearch':
      return (
        <>
          <TextField path={at('url')} label="URL" placeholder="https://opensearch:9200" required />
          <div class="pair">
            <TextField path={at('index')} label="Index" required />
            <TextField path={at('username')} label="User name" />
          </div>
        </>
      );
    case 'function':
      return isCluster() ? (
        <div class="pair">
          <TextField path={at('image')} label="Image" required />
          <TextField path={at('args')} type="list" label="Handler" placeholder="app.handler" />
        </div>
      ) : (
        <TextField
          path={at('port')}
          type="number"
          label="Port"
          hint="Of a process on the server's machine. Without it, the process uses the Lambda Runtime API."
        />
      );
    case 'webhook':
    case 'http':
    case 'alertmanager':
      return <TextField path={at('url')} label="URL" />;
    default:
      return <p class="muted">The form has no fields for this target. Choose “Edit as YAML” to set them.</p>;
  }
}

/** In a cluster, the user names a Secret. A single server stores one for the values. */
function CredentialFields({ target, entries, onEntries }: Secret & { target: string }) {
  const { manifest, change } = useContext(DraftContext);
  const credentials = CREDENTIALS[target];
  if (!credentials) return null;
  const { field, key, labels } = credentials;
  const path = `spec.to.${target}.${field}`;
  const secret = textAt(manifest, key ? `${path}.name` : path);
  if (isCluster()) {
    return (
      <Input
        label="Secret"
        hint={`The name of a Secret with ${Object.keys(labels).join(' and ')}.`}
        initial={secret}
        onText={(name) => change(withValue(manifest, path, name && key ? { name, key } : name || undefined))}
      />
    );
  }
  return (
    <div class="pair">
      {Object.entries(labels).map(([entry, label]) => (
        <Input
          key={entry}
          label={label}
          isSecret
          required={Object.values(entries).some(Boolean)}
          placeholder={secret && 'unchanged'}
          initial={entries[entry] ?? ''}
          onText={(value) => onEntries({ ...entries, [entry]: value })}
        />
      ))}
    </div>
  );
}
