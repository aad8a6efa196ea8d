import { useContext } from 'preact/hooks';
import { Checkbox, ChoiceField, DraftContext, TextField } from './fields';
import { valueAt, withValue } from './manifest';

export function StreamFields() {
  const { manifest, stored, change } = useContext(DraftContext);
  const isAutoscaled = valueAt(manifest, 'spec.autoscaling') !== undefined;
  const autoscaling = (stored && valueAt(stored, 'spec.autoscaling')) ?? { minShards: 1, maxShards: 16 };
  return (
    <>
      <div class="pair">
        <ChoiceField path="spec.mode" label="Capacity mode" options={{ Provisioned: 'Provisioned', OnDemand: 'On-demand' }} />
        <TextField path="spec.shards" type="number" label="Shards" placeholder={stored ? 'unchanged' : 'default'} />
      </div>
      <div class="pair">
        <TextField path="spec.retention" label="Retention" placeholder="24h" hint="From 1h to 365d." />
        <TextField path="spec.maxRecordSize" label="Largest record" placeholder="1Mi" hint="From 1Mi to 10Mi." />
      </div>
      <div class="pair">
        <TextField path="spec.maxSize" label="Maximum size" placeholder="no limit" hint="Of all records, such as 50Gi." />
        <ChoiceField path="spec.whenFull" label="When full" options={{ Reject: 'Reject puts', DropOldest: 'Drop the oldest records' }} />
      </div>
      <Checkbox
        label="Autoscaling"
        hint="Splits and merges shards by their load."
        isOn={isAutoscaled}
        onToggle={(isOn) => change(withValue(manifest, 'spec.autoscaling', isOn ? autoscaling : undefined))}
      />
      {isAutoscaled && (
        <div class="pair">
          <TextField path="spec.autoscaling.minShards" type="number" label="Minimum shards" required />
          <TextField path="spec.autoscaling.maxShards" type="number" label="Maximum shards" required />
        </div>
      )}
    </>
  );
}
