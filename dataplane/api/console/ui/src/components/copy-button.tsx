import { useEffect, useState } from 'preact/hooks';

/** `obstacle` disables the button, and says why. */
type Props = { text: () => string; label: string; obstacle?: string | null };

export function CopyButton({ text, label, obstacle = null }: Props) {
  const [isCopied, setCopied] = useState(false);
  useEffect(() => {
    if (!isCopied) return;
    const timer = window.setTimeout(() => setCopied(false), 2000);
    return () => window.clearTimeout(timer);
  }, [isCopied]);
  return (
    <button
      type="button"
      class="button quiet"
      disabled={obstacle !== null}
      title={obstacle ?? undefined}
      onClick={() => void copy(text()).then(() => setCopied(true))}
    >
      <span aria-live="polite">{isCopied ? 'Copied' : label}</span>
    </button>
  );
}

/** Browsers offer the clipboard only to pages with TLS or on localhost. */
async function copy(text: string): Promise<void> {
  if (navigator.clipboard) return navigator.clipboard.writeText(text);
  // Nothing outside of an open dialog can be selected.
  const area = (document.querySelector('dialog[open]') ?? document.body).appendChild(document.createElement('textarea'));
  area.value = text;
  area.select();
  document.execCommand('copy');
  area.remove();
}
