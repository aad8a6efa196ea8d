/** Shows the dialog for the current step of the task, and afterwards what the task did. */

import { useQuery } from '@tanstack/preact-query';
import { useEffect } from 'preact/hooks';
import { adminKey } from '../api/admin-key';
import { Unreachable, isCluster } from '../api/client';
import type { JsonObject, Kind } from '../api/manifests';
import type { StoredObject } from '../api/types';
import { Dialog, Failure } from '../components/dialog';
import { Message } from '../components/message';
import { path } from '../router';
import { AdminKeyDialog } from './admin-key-dialog';
import { DeleteDialog, PurgeDialog } from './delete-dialog';
import { EditDialog } from './edit-dialog';
import { isObject } from './manifest';
import { getObject, lossesOf } from './operations';
import { NOUNS, end, report, task } from './task';

export function TaskDialog() {
  const current = task.value;
  const page = path.value.join('/');
  useEffect(() => {
    task.value = null;
    if (report.value?.pathname !== window.location.pathname) report.value = null;
  }, [page]);
  if (current === null) return null;
  if (current.kind === 'Pipe' && !isCluster() && adminKey.value === null) return <AdminKeyDialog />;
  if (current.verb === 'create') return <EditDialog kind={current.kind} stream={current.stream} />;
  if (current.verb === 'purge') return <PurgeDialog stream={current.stream} />;
  return <ChangeDialog key={JSON.stringify(current)} {...current} />;
}

export const TaskReport = () => (
  <div role="status">
    {report.value && (
      <p class="notice done">
        <span>
          <Message text={report.value.text} />
        </span>
      </p>
    )}
  </div>
);

type Change = { verb: 'edit' | 'delete'; kind: Kind; name: string };

type Preparation = { manifest: JsonObject } | { object: StoredObject; losses: string[] } | { owner: string } | { failure: string };

async function prepare({ verb, kind, name }: Change): Promise<Preparation> {
  const object = await getObject(kind, name);
  const { Owner: owner, Manifest: manifest, Error: error } = object;
  if (owner) return { owner };
  if (verb === 'edit') return isObject(manifest) ? { manifest } : { failure: error ?? 'The server cannot read the manifest.' };
  return { object, losses: await lossesOf(kind, object) };
}

function ChangeDialog({ verb, kind, name }: Change) {
  const { data, failureReason: failure } = useQuery({
    queryKey: ['preparation', verb, kind, name],
    queryFn: () => prepare({ verb, kind, name }),
    // The dialog stays with what it has opened.
    staleTime: Infinity,
    structuralSharing: false,
    retry: (_, error) => error instanceof Unreachable,
  });
  const prepared = data ?? (failure && { failure: failure.message });
  if (prepared === null) return null;
  if ('manifest' in prepared) return <EditDialog kind={kind} stored={prepared.manifest} />;
  if ('losses' in prepared) return <DeleteDialog kind={kind} object={prepared.object} losses={prepared.losses} />;
  return (
    <Dialog title={`You cannot ${verb} the ${NOUNS[kind]} ${name}`} onClose={end}>
      {'owner' in prepared ? (
        <p>It is managed by {prepared.owner}. Make the change there.</p>
      ) : (
        <Failure message={prepared.failure} />
      )}
    </Dialog>
  );
}
