/** The filter of a pipe, which the user types as YAML and the server reads. */

import { useId, useRef, useState } from 'preact/hooks';
import { call, messageOf } from '../api/client';
import type { JsonObject } from '../api/manifests';
import { Field } from './fields';
import { valueAt, withValue } from './manifest';
import { toInlineYaml } from './yaml';

const PATH = 'spec.filter';

export type FilterDraft = {
  text: string;
  failure: string | null;
  change: (text: string) => void;
  /** Waits until the server has read the present text, and fails if it is not YAML. */
  applyTo: (manifest: JsonObject) => Promise<JsonObject>;
};

/** Takes one pattern, or a list of them. */
async function readPatterns(text: string) {
  const patterns = (await call('yaml', text)).flatMap((document) => (Array.isArray(document) ? document : [document]));
  return patterns.length > 0 ? patterns : undefined;
}

export function useFilter(draft: JsonObject, update: (change: (draft: JsonObject) => JsonObject) => void): FilterDraft {
  const [typed, setTyped] = useState<string | null>(null);
  const [failure, setFailure] = useState<string | null>(null);
  // The responses for earlier texts can arrive later.
  const latest = useRef('');
  const change = async (text: string) => {
    setTyped(text);
    latest.current = text;
    try {
      const patterns = await readPatterns(text);
      if (latest.current !== text) return;
      update((manifest) => withValue(manifest, PATH, patterns));
      setFailure(null);
    } catch (error) {
      if (latest.current === text) setFailure(messageOf(error));
    }
  };
  const stored = valueAt(draft, PATH);
  return {
    text: typed ?? (Array.isArray(stored) ? stored.map((pattern) => `- ${toInlineYaml(pattern)}`).join('\n') : ''),
    failure,
    change,
    applyTo: async (manifest) => (typed === null ? manifest : withValue(manifest, PATH, await readPatterns(typed))),
  };
}

export function FilterField({ filter }: { filter: FilterDraft }) {
  const id = useId();
  const { text, failure, change } = filter;
  const hint = failure ? <span class="text-Error">{failure}</span> : 'A pattern or a list of them. Without one, all records pass.';
  return (
    <Field label="Filter" hint={hint} id={id}>
      <textarea
        id={id}
        rows={2}
        value={text}
        placeholder="{data: {type: [card]}}"
        spellcheck={false}
        aria-invalid={failure !== null}
        aria-describedby={`${id}-hint`}
        onInput={(event) => change(event.currentTarget.value)}
      />
    </Field>
  );
}
