/** Says what a deletion or a purge loses, and asks for the name. */

import { useQuery } from '@tanstack/preact-query';
import { useState } from 'preact/hooks';
import { call } from '../api/client';
import type { Kind } from '../api/manifests';
import type { StoredObject, StreamDetails } from '../api/types';
import { Dialog, Failure, STAY_OPEN } from '../components/dialog';
import { Message } from '../components/message';
import { to } from '../router';
import { callFor, checkSameStream, lossesOf } from './operations';
import { NOUNS, end, succeed } from './task';

const LOSSES_INTERVAL_MS = 3000;

/** `losses` are those at the opening of the dialog. */
export function DeleteDialog({ kind, object, losses }: { kind: Kind; object: StoredObject; losses: string[] }) {
  const name = object.Name;
  const { data, error, refetch } = useQuery({
    queryKey: ['losses', kind, name, object.Uid],
    queryFn: () => lossesOf(kind, object),
    initialData: losses,
    staleTime: LOSSES_INTERVAL_MS,
    refetchInterval: LOSSES_INTERVAL_MS,
    retry: false,
  });
  const remove = async () => {
    if ((await refetch()).isError) return STAY_OPEN;
    await callFor(kind, 'DeleteManifests', { Objects: [{ Kind: kind, Name: name }], DryRun: false });
    return succeed(`Deleted the ${NOUNS[kind]} ${name}.`, kind === 'DataStream' ? to() : undefined);
  };
  return <LossDialog action="Delete" kind={kind} name={name} losses={data} obstacle={error?.message} onConfirm={remove} />;
}

const PURGE_LOSSES = [
  'All its records are lost, also those that its consumers, pipes and queues have not read.',
  'So are the dead letters in it: those of its queues, of its pipes without onFailure, and of pipes that write theirs here.',
  'Its shards, settings and consumers stay. The consumers continue with the next record.',
];

export function PurgeDialog({ stream }: { stream: StreamDetails }) {
  const name = stream.StreamName;
  const purge = async () => {
    await checkSameStream(stream);
    await call('PurgeStream', { StreamName: name });
    succeed(`Purged the stream ${name}.`);
  };
  return <LossDialog action="Purge" kind="DataStream" name={name} losses={PURGE_LOSSES} onConfirm={purge} />;
}

type Props = { action: string; kind: Kind; name: string; losses: string[]; obstacle?: string; onConfirm: () => Promise<unknown> };

function LossDialog({ action, kind, name, losses, obstacle, onConfirm }: Props) {
  const [typed, setTyped] = useState('');
  return (
    <Dialog
      title={`${action} the ${NOUNS[kind]} ${name}?`}
      action={action}
      isDestructive
      isDisabled={typed.trim() !== name || obstacle !== undefined}
      onConfirm={onConfirm}
      onClose={end}
    >
      {losses.map((loss) => (
        <p key={loss}>
          <Message text={loss} />
        </p>
      ))}
      <label class="field">
        <span>
          To confirm, type <b>{name}</b>
        </span>
        <input autocomplete="off" spellcheck={false} value={typed} onInput={(event) => setTyped(event.currentTarget.value)} />
      </label>
      {obstacle !== undefined && <Failure message={obstacle} />}
    </Dialog>
  );
}
