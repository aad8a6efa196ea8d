/** Asks for the key without which a single server neither shows nor changes the manifests of pipes. */

import { useState } from 'preact/hooks';
import { adminKey, canSign, importKey } from '../api/admin-key';
import { call } from '../api/client';
import { Dialog, STAY_OPEN } from '../components/dialog';
import { end } from './task';

const TITLE = 'Pipes need the admin key';

export function AdminKeyDialog() {
  const [secret, setSecret] = useState('');
  const unlock = async () => {
    const key = await importKey(secret.trim());
    await call('GetManifests', { Kind: 'Pipe' }, undefined, key);
    adminKey.value = key;
    return STAY_OPEN;
  };
  if (!canSign()) {
    return (
      <Dialog title={TITLE} onClose={end}>
        <p>
          A browser can use the key only on localhost or with TLS. Open the console in one of these ways, or use{' '}
          <code>anabranch apply -f FILE</code>.
        </p>
      </Dialog>
    );
  }
  return (
    <Dialog title={TITLE} action="Continue" isDisabled={secret.trim() === ''} onConfirm={unlock} onClose={end}>
      <p>
        A pipe can read the server's files, so only the holder of the file <code>admin-key</code> in the server's data directory
        may change pipes. With the default directory, this command prints the key:
      </p>
      <pre class="code">cat anabranch-data/admin-key</pre>
      <label class="field">
        Admin key
        <input type="password" autocomplete="off" value={secret} onInput={(event) => setSecret(event.currentTarget.value)} />
      </label>
      <p class="muted">The key stays in this tab until you reload it.</p>
    </Dialog>
  );
}
