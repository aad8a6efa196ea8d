/** A question that names the consequence before something changes. */

import type { ComponentChildren } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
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
  onClose: () => void;
  children: ComponentChildren;
};

export function Dialog({ title, action, onConfirm, isDisabled, isDestructive, isWide, onClose, children }: Props) {
  const dialog = useRef<HTMLDialogElement>(null);
  const [failure, setFailure] = useState<string | null>(null);
  const [isBusy, setBusy] = useState(false);
  useEffect(() => dialog.current?.showModal(), []);

  const confirm = async (event: Event) => {
    event.preventDefault();
    if (!onConfirm || isBusy) return;
    setBusy(true);
    setFailure(null);
    try {
      if ((await onConfirm()) === STAY_OPEN) setBusy(false);
      else dialog.current?.close();
    } catch (error) {
      setFailure(messageOf(error));
      setBusy(false);
    }
  };
  return (
    <dialog ref={dialog} class={isWide ? 'wide' : undefined} onClose={onClose} aria-labelledby="dialog-title">
      <form onSubmit={confirm}>
        <h2 id="dialog-title">{title}</h2>
        {children}
        {failure && <Failure message={failure} />}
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

export const messageOf = (error: unknown): string => (error instanceof Error ? error.message : String(error));

export const Failure = ({ message }: { message: string }) => (
  <p class="text-Error" role="alert">
    <Message text={message} />
  </p>
);
