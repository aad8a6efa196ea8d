/** Inputs that each stand for one field of a manifest. An empty input removes its field, so that the default applies. */

import { type ComponentChildren, createContext } from 'preact';
import { useContext, useId, useState } from 'preact/hooks';
import type { Json, JsonObject } from '../api/manifests';
import { textAt, withValue } from './manifest';

export type Draft = {
  manifest: JsonObject;
  /** The manifest on the server. `undefined` for a new object. */
  stored: JsonObject | undefined;
  change: (manifest: JsonObject) => void;
};

export const DraftContext = createContext<Draft>({ manifest: {}, stored: undefined, change: () => {} });

type Labelled = { label: string; hint?: ComponentChildren };

/** The hint is outside of the label, so that a screen reader reads it as a description. */
export function Field({ label, hint, id, children }: Labelled & { id: string; children: ComponentChildren }) {
  return (
    <div class="field">
      <label for={id}>{label}</label>
      {children}
      {hint && <span id={`${id}-hint`}>{hint}</span>}
    </div>
  );
}

type InputProps = Labelled & {
  initial: string;
  placeholder?: string;
  required?: boolean;
  inputMode?: 'numeric';
  pattern?: string;
  title?: string;
  /** The ID of a `<datalist>` with suggestions. */
  list?: string;
  isSecret?: boolean;
  onText: (text: string) => void;
};

/** Keeps the text as it is typed, which the manifest does not. */
export function Input({ label, hint, initial, list, isSecret = false, onText, ...attributes }: InputProps) {
  const id = useId();
  const [text, setText] = useState(initial);
  return (
    <Field label={label} hint={hint} id={id}>
      <input
        {...attributes}
        {...(isSecret ? { type: 'password' } : { type: 'text', list })}
        id={id}
        value={text}
        autocomplete={isSecret ? 'new-password' : 'off'}
        spellcheck={false}
        aria-describedby={hint ? `${id}-hint` : undefined}
        onInput={(event) => {
          setText(event.currentTarget.value);
          onText(event.currentTarget.value);
        }}
      />
    </Field>
  );
}

const READERS = {
  text: (text: string): Json => text,
  // The server says what is wrong with any other text.
  number: (text: string): Json => (/^\d{1,15}$/.test(text) ? Number(text) : text),
  list: (text: string): Json => text.split(/\s*,\s*/).filter((item) => item !== ''),
};

type TextProps = Omit<InputProps, 'initial' | 'onText'> & { path: string; type?: keyof typeof READERS };

export function TextField({ path, type = 'text', ...input }: TextProps) {
  const { manifest, change } = useContext(DraftContext);
  return (
    <Input
      {...input}
      key={path}
      {...(type === 'number' && { inputMode: 'numeric', pattern: ' *[0-9]{1,9} *', title: 'A whole number of up to nine digits' })}
      initial={textAt(manifest, path)}
      onText={(text) => change(withValue(manifest, path, text.trim() === '' ? undefined : READERS[type](text.trim())))}
    />
  );
}

type SelectProps = Labelled & { value: string; options: Record<string, string>; onChoice: (value: string) => void };

/** A value that `options` does not know becomes a further option. */
export function Select({ label, hint, value, options, onChoice }: SelectProps) {
  const id = useId();
  const [initial] = useState(value);
  return (
    <Field label={label} hint={hint} id={id}>
      <select
        id={id}
        value={value}
        aria-describedby={hint ? `${id}-hint` : undefined}
        onChange={(event) => onChoice(event.currentTarget.value)}
      >
        {Object.entries({ ...options, [initial]: options[initial] ?? initial }).map(([option, title]) => (
          <option key={option} value={option}>
            {title}
          </option>
        ))}
      </select>
    </Field>
  );
}

/** The first option is the default of the field. */
export function ChoiceField({ path, ...select }: Omit<SelectProps, 'value' | 'onChoice'> & { path: string }) {
  const { manifest, change } = useContext(DraftContext);
  const standard = Object.keys(select.options)[0] ?? '';
  return (
    <Select
      {...select}
      value={textAt(manifest, path) || standard}
      onChoice={(value) => change(withValue(manifest, path, value === standard ? undefined : value))}
    />
  );
}

export function Checkbox({ label, hint, isOn, onToggle }: Labelled & { isOn: boolean; onToggle: (isOn: boolean) => void }) {
  return (
    <label class="option">
      <input type="checkbox" checked={isOn} onChange={(event) => onToggle(event.currentTarget.checked)} />
      <span>
        {label} <small>{hint}</small>
      </span>
    </label>
  );
}
