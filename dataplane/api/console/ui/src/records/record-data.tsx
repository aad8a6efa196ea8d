/** The data of a record as JSON, text or bytes. */

import type { ComponentChildren } from 'preact';
import { useMemo, useState } from 'preact/hooks';
import type { Excerpt } from '../api/types';
import { bytes } from '../format';
import { contentOf, hexDump } from './content';
import { JsonTree } from './json-tree';

type View = 'JSON' | 'Text' | 'Hex';

type Props = {
  excerpt: Excerpt;
  size: number;
  /** The choice between the decoded and the stored bytes. Null if they are the same. */
  form: { isRaw: boolean; setRaw: (isRaw: boolean) => void } | null;
  /** Buttons at the end of the first line. */
  children?: ComponentChildren;
};

export function RecordData({ excerpt, size, form, children }: Props) {
  const content = useMemo(() => contentOf(excerpt.Data), [excerpt.Data]);
  const views: View[] = [
    ...(content.json === undefined ? [] : ['JSON' as const]),
    ...(content.text === null ? [] : ['Text' as const]),
    'Hex',
  ];
  const [chosen, setChosen] = useState<View | null>(null);
  const view = views.find((it) => it === chosen) ?? views[0];
  return (
    <>
      <div class="row">
        {form && (
          <div class="segments" role="group" aria-label="Form of the data">
            <button type="button" aria-pressed={!form.isRaw} onClick={() => form.setRaw(false)}>
              Decoded
            </button>
            <button type="button" aria-pressed={form.isRaw} onClick={() => form.setRaw(true)}>
              Raw
            </button>
          </div>
        )}
        <div class="segments" role="group" aria-label="Show the data as">
          {views.map((it) => (
            <button key={it} type="button" aria-pressed={it === view} onClick={() => setChosen(it)}>
              {it}
            </button>
          ))}
        </div>
        <span class="muted">
          {bytes(size)}
          {excerpt.Encodings.length > 0 && `, decoded from ${excerpt.Encodings.join(' and ')}`}
          {excerpt.IsDamaged && ', with damaged gzip or zstd that is shown as it is stored'}
          {excerpt.IsTruncated && `, only the first ${bytes(content.bytes.length)} are shown`}
        </span>
        {children && <span class="end">{children}</span>}
      </div>
      <div class="code" tabIndex={0} role="region" aria-label="Data">
        {view === 'JSON' && content.json ? (
          <JsonTree value={content.json} />
        ) : (
          <pre>{view === 'Text' ? content.text : hexDump(content.bytes)}</pre>
        )}
      </div>
    </>
  );
}
