/** A question that names the consequence before something changes. After the change, everything on the page asks again. */

import { useMutation } from '@tanstack/preact-query';
import type { ComponentChildren } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import { messageOf } from '../api/client';
import { Message } from './message';

/** `onConfirm` returns this if the dialog has more to ask. */
export const STAY_OPEN = Symbol('stay open');

type Props = {
  title: string;
  /** What the button does, as a verb: "Split". */
  action?: string;
  /** Without it, the dialog only informs. */
  onConfirm?: () => Promise<unknown>;
  isDisabled?: boolean;
  isDestructive?: boolean;
  isWide?: boolean;
  /** Whether the user types so much that one press of Escape must not discard it. */
  keepsInput?: boolean;
  onClose: () => void;
  children: ComponentChildren;
};

export function Dialog({ title, action, onConfirm, isDisabled, isDestructive, isWide, keepsInput, onClose, children }: Props) {
  const dialog = useRef<HTMLDialogElement>(null);
  const [input, setInput] = useState<'none' | 'typed' | 'warned'>('none');
  const { mutate, error, isPending: isBusy } = useMutation({
    // The hook takes new options a frame late, so the change is an argument. Otherwise it could miss the last input.
    mutationFn: async (change: () => Promise<unknown>) => (await change()) === STAY_OPEN || dialog.current?.close(),
  });
  // `isBusy` follows a moment later, in which a second press would make the change twice.
  const isSent = useRef(false);
  useEffect(() => dialog.current?.showModal(), []);
  const hasNotice = error !== null || input === 'warned';
  useEffect(() => {
    if (hasNotice) dialog.current?.querySelector('form')?.lastElementChild?.scrollIntoView({ block: 'nearest' });
  }, [hasNotice]);

  const confirm = (event: Event) => {
    event.preventDefault();
    if (!onConfirm || isSent.current) return;
    isSent.current = true;
    mutate(onConfirm, { onSettled: () => (isSent.current = false) });
  };
  const warnOfEscape = (event: KeyboardEvent) => {
    if (event.key !== 'Escape' || input !== 'typed') return;
    event.preventDefault();
    setInput('warned');
  };
  return (
    <dialog ref={dialog} class={isWide ? 'wide' : undefined} onClose={onClose} onKeyDown={warnOfEscape} aria-labelledby="dialog-title">
      <form onSubmit={confirm} onInput={() => keepsInput && setInput('typed')}>
        <h2 id="dialog-title">{title}</h2>
        {children}
        {error && <Failure message={messageOf(error)} />}
        {input === 'warned' && (
          <p class="text-Warning" role="status">
            Press Escape again to discard your input.
          </p>
        )}
        <div class="row">
          <button type="button" class="button" onClick={() => dialog.current?.close()}>
            {onConfirm ? 'Cancel' : 'Close'}
          </button>
          {/* A disabled button would lose the focus while the server answers. */}
          {onConfirm && (
            <button
              type="submit"
              class={`button primary ${isDestructive ? 'destructive' : ''}`}
              disabled={isDisabled}
              aria-disabled={isBusy || isDisabled}
            >
              {action}
            </button>
          )}
        </div>
      </form>
    </dialog>
  );
}

export const Failure = ({ message }: { message: string }) => (
  <p class="text-Error" role="alert">
    <Message text={message} />
  </p>
);
