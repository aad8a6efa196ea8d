/** A time in the reader's zone. */

function localTime(at: number): string {
  const zone = new Date(at).getTimezoneOffset() * 60_000;
  return new Date(at - zone).toISOString().slice(0, 19);
}

export function TimeInput({ at, min, onChange }: { at: number; min?: number; onChange: (at: number) => void }) {
  return (
    <input
      type="datetime-local"
      step={1}
      required
      min={min === undefined ? undefined : localTime(min)}
      value={localTime(at)}
      onChange={(event) => {
        const chosen = new Date(event.currentTarget.value).getTime();
        if (!Number.isNaN(chosen)) onChange(chosen);
      }}
    />
  );
}
