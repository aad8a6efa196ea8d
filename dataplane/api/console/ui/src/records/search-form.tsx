import { useLayoutEffect, useState } from 'preact/hooks';
import { now } from '../api/client';
import { TimeInput } from '../components/time-input';
import { count, shortShardId } from '../format';
import { Checkbox } from '../manage/fields';
import { BOUNDS, type Criteria, STARTS, type Start, isTime } from './criteria';

type Props = { criteria: Criteria; shards: string[]; closedShards: string[]; onSearch: (criteria: Criteria) => void };

export function SearchForm({ criteria, shards, closedShards, onSearch }: Props) {
  const [draft, setDraft] = useState(criteria);
  // An ordinary effect runs a frame later, and would drop what was typed until then.
  useLayoutEffect(() => setDraft(criteria), [JSON.stringify(criteria)]);
  const closed = new Set(closedShards);
  const change = (values: Partial<Criteria>) => setDraft({ ...draft, ...values });
  const changeStart = (start: Start) => {
    // The inputs show whole seconds.
    const second = Math.ceil(now() / 1000) * 1000;
    const next = { ...draft, start, value: isTime(start) ? String(second - 3600_000) : '', until: String(second) };
    setDraft(next);
    if (start !== 'at' && !isTime(start)) onSearch(next);
  };
  return (
    <form
      class="search-form card"
      role="search"
      onSubmit={(event) => {
        event.preventDefault();
        onSearch(draft);
      }}
    >
      <label class="field wide">
        Data contains
        <input
          type="search"
          value={draft.contains}
          spellcheck={false}
          onInput={(event) => change({ contains: event.currentTarget.value })}
        />
      </label>
      <Checkbox label="Ignore case" isOn={draft.ignoresCase} onToggle={(ignoresCase) => change({ ignoresCase })} />
      <label class="field wide">
        Filter pattern
        <input
          type="search"
          value={draft.pattern}
          placeholder="{data: {type: [card]}}"
          spellcheck={false}
          onInput={(event) => change({ pattern: event.currentTarget.value })}
        />
      </label>
      <label class="field wide">
        Partition key is
        <input
          type="search"
          value={draft.key}
          spellcheck={false}
          onInput={(event) => change({ key: event.currentTarget.value })}
        />
      </label>
      <label class="field">
        When
        <select value={draft.start} onChange={(event) => changeStart(event.currentTarget.value as Start)}>
          {Object.entries(STARTS).map(([start, title]) => (
            <option key={start} value={start}>
              {title}
            </option>
          ))}
        </select>
      </label>
      {isTime(draft.start) && (
        <label class="field">
          {draft.start === 'period' ? 'From' : 'Time'}
          <TimeInput at={Number(draft.value)} onChange={(at) => change({ value: String(at) })} />
        </label>
      )}
      {draft.start === 'period' && (
        <label class="field">
          Until
          <TimeInput at={Number(draft.until)} min={Number(draft.value) + 1000} onChange={(at) => change({ until: String(at) })} />
        </label>
      )}
      {draft.start === 'at' && (
        <label class="field wide">
          Sequence number
          <input
            required
            pattern="\d+"
            class="mono"
            value={draft.value}
            onInput={(event) => change({ value: event.currentTarget.value.trim() })}
          />
        </label>
      )}
      <label class="field">
        Shard
        <select
          value={draft.shard}
          required={draft.start === 'at'}
          onChange={(event) => change({ shard: event.currentTarget.value })}
        >
          <option value="">{draft.start === 'at' ? 'Choose' : 'All'}</option>
          {[...new Set([...shards, ...closedShards, ...(draft.shard ? [draft.shard] : [])])].map((shard) => (
            <option key={shard} value={shard}>
              {shortShardId(shard)}
              {closed.has(shard) && ' (closed)'}
            </option>
          ))}
        </select>
      </label>
      <label class="field">
        Search at most
        <select value={draft.bound} onChange={(event) => change({ bound: Number(event.currentTarget.value) })}>
          {BOUNDS.map((bound) => (
            <option key={bound} value={bound}>
              {count(bound)}
            </option>
          ))}
        </select>
      </label>
      <button type="submit" class="button primary">
        Search
      </button>
    </form>
  );
}
