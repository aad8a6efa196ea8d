/** One line for each dead letter. A line opens to show the whole error and the original records. */

import type { ComponentChildren } from 'preact';
import { useState } from 'preact/hooks';
import { Message } from '../components/message';
import { Time } from '../components/time';
import { count, plural } from '../format';
import { preview } from '../records/content';
import { RecordData } from '../records/record-data';
import type { Letter, OriginalRecord } from './source';

type Selection = { ids: ReadonlySet<string>; onChange: (ids: ReadonlySet<string>) => void };

type Props = {
  letters: Letter[];
  timeTitle: string;
  /** Null if the user can do nothing with a selection. */
  selection: Selection | null;
  actionsOf: (letter: Letter) => ComponentChildren;
};

export function LetterTable({ letters, timeTitle, selection, actionsOf }: Props) {
  const [chosen, setOpen] = useState<string | null>(null);
  // The first letter is open at first, because the others have often failed for the same reason.
  const [first] = useState(letters[0]?.id);
  const open = chosen ?? first;
  return (
    <table class="table letters">
      <thead>
        <tr>
          {selection && (
            <th scope="col" class="select">
              <span class="hidden">Selected</span>
              <Checkbox label="Select all that are shown" letters={letters} selection={selection} />
            </th>
          )}
          <th scope="col" class="time">
            {timeTitle}
          </th>
          <th scope="col" class="partition">
            Partition key
          </th>
          <th scope="col">Data</th>
          <th scope="col" class="cause">
            Error
          </th>
        </tr>
      </thead>
      <tbody>
        {letters.map((letter, index) => {
          const [record] = letter.records;
          const isOpen = open === letter.id;
          return [
            <tr key={letter.id} class="record" onClick={() => setOpen(isOpen ? '' : letter.id)}>
              {selection && (
                <td class="select" onClick={(event) => event.stopPropagation()}>
                  <Checkbox label={`Select dead letter ${index + 1}`} letters={[letter]} selection={selection} />
                </td>
              )}
              <th scope="row">
                <button type="button" aria-expanded={isOpen}>
                  <Time at={letter.at} />
                </button>
              </th>
              <td class="key partition">{record?.partitionKey}</td>
              <td>
                {letter.recordCount > 1 && <span class="muted">{plural(letter.recordCount, 'record')}: </span>}
                {record ? (
                  <span class="mono">{preview((record.decoded ?? record.raw).Data)}</span>
                ) : (
                  <span class="muted">not stored</span>
                )}
              </td>
              <td class="cause">
                <Message text={letter.error} />
              </td>
            </tr>,
            isOpen && (
              <tr key={`${letter.id} details`} class="details">
                <td colSpan={selection ? 5 : 4}>
                  <Details letter={letter}>{actionsOf(letter)}</Details>
                </td>
              </tr>
            ),
          ];
        })}
      </tbody>
    </table>
  );
}

function Checkbox({ label, letters, selection }: { label: string; letters: Letter[]; selection: Selection }) {
  const isChecked = letters.every((letter) => selection.ids.has(letter.id));
  const toggle = () => {
    const ids = new Set(selection.ids);
    for (const { id } of letters) {
      if (isChecked) ids.delete(id);
      else ids.add(id);
    }
    selection.onChange(ids);
  };
  return <input type="checkbox" aria-label={label} checked={isChecked} onChange={toggle} />;
}

function Details({ letter, children }: { letter: Letter; children: ComponentChildren }) {
  const { records, recordCount } = letter;
  const [place, setPlace] = useState(0);
  const record = records[place];
  return (
    <div class="letter">
      <p class="text-Error">
        <Message text={letter.error} />
      </p>
      {records.length > 1 && (
        <label class="row muted">
          Record
          <select value={place} onChange={(event) => setPlace(Number(event.currentTarget.value))}>
            {records.map(({ partitionKey }, index) => (
              <option key={index} value={index}>
                {index + 1} of {count(recordCount)}: {partitionKey}
              </option>
            ))}
          </select>
        </label>
      )}
      {record ? <Original key={place} record={record} /> : <p class="muted">This dead letter has no data.</p>}
      <div class="row">
        {children}
        <span class="muted end">
          ID <span class="mono">{letter.id}</span>
        </span>
      </div>
    </div>
  );
}

function Original({ record: { raw, decoded, size } }: { record: OriginalRecord }) {
  const [isRaw, setRaw] = useState(false);
  return <RecordData excerpt={isRaw ? raw : (decoded ?? raw)} size={size} form={decoded && { isRaw, setRaw }} />;
}
