import { useContext } from 'preact/hooks';
import { Checkbox, ChoiceField, DraftContext, TextField } from './fields';
import { valueAt, withValue } from './manifest';

export function QueueFields() {
  const { manifest, stored, change } = useContext(DraftContext);
  const hasDeadLetters = valueAt(manifest, 'spec.deadLetters.enabled') !== false;
  return (
    <>
      {!stored && (
        <ChoiceField
          path="spec.startingPosition.type"
          label="Start"
          options={{ Latest: 'With new records only', TrimHorizon: 'From the oldest record' }}
        />
      )}
      <TextField
        path="spec.visibilityTimeout"
        label="Visibility timeout"
        placeholder="30s"
        hint="An unacknowledged record is delivered again after this time."
      />
      <Checkbox
        label="Dead letters"
        hint="Sets a record aside that is received often and never acknowledged."
        isOn={hasDeadLetters}
        onToggle={(isOn) => change(withValue(manifest, 'spec.deadLetters.enabled', isOn ? undefined : false))}
      />
      {hasDeadLetters && (
        <TextField path="spec.deadLetters.maxReceiveCount" type="number" label="Receives before a dead letter" placeholder="6" />
      )}
    </>
  );
}
