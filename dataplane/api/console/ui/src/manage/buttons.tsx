/** The buttons that create, edit and delete. A user gets only those that the permissions allow. */

import { isCluster, session } from '../api/client';
import type { Kind } from '../api/manifests';
import { usePolled } from '../api/queries';
import type { StreamDetails } from '../api/types';
import { NOUNS, begin } from './task';

type CreateProps = { kind: Kind; stream?: string; isAllowed: boolean | undefined; isPrimary?: boolean };

export function CreateButton({ kind, stream, isAllowed, isPrimary = false }: CreateProps) {
  if (!isAllowed || session.value?.IsReadOnly) return null;
  return (
    <button type="button" class={`button ${isPrimary ? 'primary' : ''}`} onClick={() => begin({ verb: 'create', kind, stream })}>
      Create a {NOUNS[kind]}
    </button>
  );
}

type ManageProps = { kind: Kind; name: string; mayEdit: boolean; mayDelete: boolean };

/** Shows the owner in place of the buttons. Only the admin key may ask for the owner of a pipe, so its dialogs name the owner. */
export function ManageButtons({ kind, name, mayEdit, mayDelete }: ManageProps) {
  const { data } = usePolled('GetManifests', kind === 'Pipe' ? null : { Kind: kind, Name: name }, 30);
  const owner = data?.Objects[0]?.Owner;
  if (owner) return <small>Managed by {owner}</small>;
  const isManageable = kind === 'Pipe' ? !isCluster() : data !== null;
  if (!isManageable || session.value?.IsReadOnly) return null;
  const button = (verb: 'edit' | 'delete', title: string) => (
    <button
      type="button"
      class="button quiet"
      aria-label={`${title} the ${NOUNS[kind]} ${name}`}
      onClick={() => begin({ verb, kind, name })}
    >
      {title}
    </button>
  );
  return (
    <span class="manage">
      {mayEdit && button('edit', 'Edit')}
      {mayDelete && button('delete', 'Delete')}
    </span>
  );
}

/** A purge changes no manifest, so a stream with an owner has this button too. */
export const PurgeButton = ({ stream }: { stream: StreamDetails }) => (
  <button
    type="button"
    class="button quiet"
    aria-label={`Purge the stream ${stream.StreamName}`}
    onClick={() => begin({ verb: 'purge', kind: 'DataStream', stream })}
  >
    Purge
  </button>
);
