import { useState } from 'preact/hooks';
import { messageOf, signIn } from './api/client';
import type { Session } from './api/operations';
import { Failure } from './components/dialog';
import { Heading } from './components/heading';

export function SignInPage({ session }: { session: Session }) {
  const [isToken, setToken] = useState(false);
  const [failure, setFailure] = useState<string | null>(null);
  const submit = async (event: SubmitEvent) => {
    event.preventDefault();
    const form = new FormData(event.currentTarget as HTMLFormElement);
    const value = (name: string) => String(form.get(name) ?? '').trim();
    try {
      await signIn(isToken ? { Token: value('token') } : { AccessKeyId: value('key'), SecretAccessKey: value('secret') });
    } catch (error) {
      setFailure(messageOf(error));
    }
  };
  return (
    <form class="sign-in card" onSubmit={submit}>
      <Heading title="Sign in to Anabranch" />
      {isToken ? (
        <label class="field">
          Kubernetes token
          <textarea name="token" rows={5} required spellcheck={false} />
          <span>
            <code>kubectl create token SERVICE-ACCOUNT</code> prints one.
          </span>
        </label>
      ) : (
        <>
          <label class="field">
            Access key ID
            <input name="key" required autocomplete="username" spellcheck={false} />
          </label>
          <label class="field">
            Secret access key
            <input name="secret" type="password" required autocomplete="current-password" />
          </label>
        </>
      )}
      {failure && <Failure message={failure} />}
      <button type="submit" class="button primary">
        Sign in
      </button>
      {session.AcceptsTokens && (
        <button type="button" class="button quiet" onClick={() => setToken(!isToken)}>
          {isToken ? 'Use an access key' : 'Use a Kubernetes token'}
        </button>
      )}
    </form>
  );
}
