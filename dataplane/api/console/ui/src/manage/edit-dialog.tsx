/** Creates or edits an object: a form, and beside it the manifest that the form amounts to. */

import { useEffect, useRef, useState } from 'preact/hooks';
import { call, isCluster, isMissing } from '../api/client';
import type { Json, JsonObject, Kind } from '../api/manifests';
import type { AppliedObject } from '../api/types';
import { usePolled } from '../api/queries';
import { CopyButton } from '../components/copy-button';
import { Dialog, STAY_OPEN } from '../components/dialog';
import { Message } from '../components/message';
import { to } from '../router';
import { DraftContext, Input } from './fields';
import { isObject, nameOf, newManifest, textAt, withName, withValue, withoutSecrets } from './manifest';
import { callFor, getObject, isDenial } from './operations';
import { PipeFields } from './pipe-fields';
import { useFilter } from './pipe-filter';
import { type SecretEntries, withSecret } from './pipe-secret';
import { PipeTrial } from './pipe-trial';
import { QueueFields } from './queue-fields';
import { StreamFields } from './stream-fields';
import { NOUNS, end, succeed } from './task';
import { toYaml } from './yaml';

/** `stored` is the manifest of the object to edit. `stream` is the source of a new queue or pipe. */
type Props = { kind: Kind; stored?: JsonObject; stream?: string };

function firstDraft(kind: Kind, stream = ''): JsonObject {
  const specs: Record<Kind, JsonObject> = { DataStream: {}, Queue: { stream }, Pipe: { stream, to: { stream: {} } } };
  return newManifest(kind, specs[kind]);
}

export function EditDialog({ kind, stored, stream }: Props) {
  const [draft, setDraft] = useState(stored ?? firstDraft(kind, stream));
  const [entries, setEntries] = useState<SecretEntries>({});
  /** Replaces the form once the user edits the manifest itself. */
  const [yaml, setYaml] = useState<string | null>(null);
  const [warnings, setWarnings] = useState<string[]>([]);
  // A queue names the object of its stream. In a cluster, that name can differ from the name in the Kinesis API.
  const { data: source } = usePolled('GetManifests', kind === 'Queue' && stream ? { Kind: 'DataStream', Name: stream } : null, 0);
  const sourceObject = textAt(source?.Objects[0]?.Manifest ?? null, 'metadata.name');
  const { manifest, secrets } = withSecret(sourceObject ? withValue(draft, 'spec.stream', sourceObject) : draft, entries);
  const needsKubectl = kind === 'Pipe' && isCluster();
  const filter = useFilter(draft, setDraft);
  const readDocuments = async () => (yaml === null ? [await filter.applyTo(manifest)] : call('yaml', yaml));
  // If the filter is not YAML, its field says so, and the form stays.
  const editAsYaml = () => filter.applyTo(manifest).then(toYaml).then(setYaml, () => filter.change(filter.text));

  const save = async () => {
    const documents = await readDocuments();
    const edited = await checkedObject(kind, documents, stored);
    if (kind === 'Pipe') await checkStreams(edited, stored);
    const apply = async (mode: { DryRun: boolean }) => {
      const output = await callFor(kind, 'ApplyManifests', {
        Manifests: [...documents, ...secrets],
        CreateOnly: !stored,
        ...mode,
      });
      return output.Objects;
    };
    // A dry run has no audit line, so the change itself has to meet a denial.
    const trial = await apply({ DryRun: true }).catch((failure: unknown) => (isDenial(failure) ? [] : Promise.reject(failure)));
    const found = trial.flatMap((object) => object.Warnings);
    setWarnings(found);
    if (found.some((warning) => !warnings.includes(warning))) return STAY_OPEN;
    const applied = (await apply({ DryRun: false })).find((object) => object.Kind === kind);
    // The first record is the next step after a new stream.
    const href = kind === 'DataStream' && !stored ? to('streams', nameOf(kind, edited), 'records') : undefined;
    if (applied) succeed(reportOf(kind, applied), href);
    return undefined;
  };

  const verb = stored ? 'Save' : 'Create';
  return (
    <Dialog
      title={stored ? `Edit the ${NOUNS[kind]} ${nameOf(kind, stored)}` : `Create a ${NOUNS[kind]}`}
      action={warnings.length > 0 ? `${verb} anyway` : verb}
      isWide
      keepsInput
      onConfirm={needsKubectl ? undefined : save}
      onClose={end}
    >
      {yaml === null ? (
        <div class="editor">
          <div class="fields">
            {!stored && (
              <Input label="Name" required initial="" onText={(name) => setDraft(withName(kind, draft, name.trim()))} />
            )}
            <DraftContext.Provider value={{ manifest: draft, stored, change: setDraft }}>
              {kind === 'DataStream' && <StreamFields />}
              {kind === 'Queue' && <QueueFields />}
              {kind === 'Pipe' && <PipeFields filter={filter} entries={entries} onEntries={setEntries} />}
            </DraftContext.Provider>
          </div>
          <Preview manifest={manifest} secrets={secrets} onEdit={needsKubectl ? undefined : editAsYaml} />
        </div>
      ) : (
        <YamlEditor text={yaml} onText={setYaml} />
      )}
      {kind === 'Pipe' && !needsKubectl && (
        <PipeTrial
          manifests={async () => [...(await readDocuments()), ...secrets]}
          version={yaml ?? JSON.stringify([withValue(manifest, 'spec.filter', filter.text), secrets])}
        />
      )}
      {needsKubectl && (
        <p class="muted">
          In a cluster, Kubernetes decides who may create a pipe. Copy the manifest, try it with{' '}
          <code>anabranch pipe try -f FILE</code>, and apply it with <code>kubectl apply -f FILE</code>.
        </p>
      )}
      {warnings.map((warning) => (
        <p key={warning} class="text-Warning" role="alert">
          <Message text={warning} />
        </p>
      ))}
    </Dialog>
  );
}

/** Returns the one object of `documents`. Fails if applying it would replace anything that the user has not seen. */
async function checkedObject(kind: Kind, documents: Json[], stored: JsonObject | undefined): Promise<JsonObject> {
  const [edited, ...others] = documents.filter((document) => kind !== 'Pipe' || textAt(document, 'kind') !== 'Secret');
  if (!isObject(edited) || edited.kind !== kind || others.length > 0) {
    throw new Error(
      `The manifest must have one object with \`kind: ${kind}\`. For several objects, use \`anabranch apply -f FILE\`.`,
    );
  }
  if (!stored) return edited;
  const name = nameOf(kind, stored);
  if (nameOf(kind, edited) !== name) throw new Error(`A ${NOUNS[kind]} cannot be renamed: keep the name ${name}.`);
  const { Manifest: current } = await getObject(kind, name);
  if (JSON.stringify(current) !== JSON.stringify(stored)) {
    throw new Error(`The ${NOUNS[kind]} has changed since you opened this form. Cancel, and edit it again.`);
  }
  return edited;
}

/** The server accepts a pipe before its streams, because files come in any order. In a form, a missing stream is a typing error. */
async function checkStreams(pipe: JsonObject, stored: JsonObject | undefined): Promise<void> {
  const names = ['spec.stream', 'spec.onFailure.stream'].flatMap((path) =>
    textAt(pipe, path) === textAt(stored ?? null, path) ? [] : textAt(pipe, path) || [],
  );
  await Promise.all(names.map(checkStream));
}

async function checkStream(name: string): Promise<void> {
  await call('DescribeStreamStatus', { StreamName: name }).catch((failure: unknown) => {
    if (isMissing(failure)) throw new Error(`There is no stream ${name}. Correct the name, or create the stream first.`);
  });
}

function reportOf(kind: Kind, { Name: name, Outcome: outcome, RuntimeApiPort: port }: AppliedObject): string {
  const object = `${NOUNS[kind]} ${name}`;
  const text = outcome === 'Unchanged' ? `Saved the ${object}.` : `${outcome} the ${object}.`;
  return port ? `${text} Start its function on the server with \`AWS_LAMBDA_RUNTIME_API=127.0.0.1:${port}\`.` : text;
}

function Preview({ manifest, secrets, onEdit }: { manifest: JsonObject; secrets: JsonObject[]; onEdit?: () => void }) {
  const text = toYaml(withoutSecrets(manifest));
  return (
    <div class="preview">
      <header>
        <h3>Manifest</h3>
        <CopyButton text={() => text} label="Copy" />
        {onEdit && (
          <button type="button" class="button quiet" onClick={onEdit}>
            Edit as YAML
          </button>
        )}
      </header>
      <pre class="code" role="region" aria-label="Manifest" tabIndex={0}>
        {text}
      </pre>
      {text !== toYaml(manifest) && (
        <small>REDACTED stands for a secret. Put it into a Secret before you copy this into Git.</small>
      )}
      {secrets.map((secret) => (
        <small key={textAt(secret, 'metadata.name')}>
          The server stores the Secret {textAt(secret, 'metadata.name')} unencrypted in its data directory. The manifest only
          names it.
        </small>
      ))}
    </div>
  );
}

function YamlEditor({ text, onText }: { text: string; onText: (text: string) => void }) {
  const area = useRef<HTMLTextAreaElement>(null);
  useEffect(() => area.current?.focus(), []);
  return (
    <label class="field">
      Manifest
      <textarea ref={area} rows={22} spellcheck={false} value={text} onInput={(event) => onText(event.currentTarget.value)} />
    </label>
  );
}
