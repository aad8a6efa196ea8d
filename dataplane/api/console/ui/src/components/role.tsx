/** Whether a consumer is active at this site, or stands by. */

import type { SiteRole } from '../api/types';

const TEXT: Record<SiteRole, string> = {
  Active: 'active',
  ActiveAtBothSites: 'active at both sites',
  Standby: 'standing by',
  StandbyButWorking: 'standing by, but working',
};

/** Whether both sites run the consumer, or may. */
export function isConflict(role: SiteRole | null): boolean {
  return role === 'ActiveAtBothSites' || role === 'StandbyButWorking';
}

/** Nothing for a stream without a second site. */
export function RoleText({ role }: { role: SiteRole | null }) {
  return role && <small class={isConflict(role) ? 'text-Warning' : ''}>{TEXT[role]}</small>;
}
