/** Says what a deletion loses, and asks for the name. */

import { useState } from 'preact/hooks';
import type { Kind } from '../api/manifests';
import { Dialog } from '../components/dialog';
import { Message } from '../components/message';
import { to } from '../router';
import { callFor } from './operations';
import { NOUNS, end, succeed } from './task';

export function DeleteDialog({ kind, name, losses }: { kind: Kind; name: string; losses: string[] }) {
  const [typed, setTyped] = useState('');
  const remove = async () => {
    await callFor(kind, 'DeleteManifests', { Objects: [{ Kind: kind, Name: name }], DryRun: false });
    succeed(`Deleted the ${NOUNS[kind]} ${name}.`, kind === 'DataStream' ? to() : undefined);
  };
  return (
    <Dialog
      title={`Delete the ${NOUNS[kind]} ${name}?`}
      action="Delete"
      isDestructive
      isDisabled={typed.trim() !== name}
      onConfirm={remove}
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
    </Dialog>
  );
}
