/**
 * Upgrades the founding members of a run with `hasOldBuilds`. An old build is the current code, limited to the oldest
 * cluster version at which it serves.
 */
import { NEWEST_CLUSTER_VERSION } from "../../../src/state-machine/cluster-version.ts";
import type { Profile } from "../profile.ts";
import type { Group } from "./group.ts";
import type { Setting } from "./setting.ts";

/** The other runs stay at the old version until they have recovered, as with `--max-cluster-version`. */
const UNDER_FAULTS_CHANCE = 0.75;
/** The share of the fault phase in which members are upgraded. In the rest, the new version meets faults. */
const UPGRADE_SHARE = 0.6;

/**
 * Lets a short run finish its upgrade in the fault phase. Faults are rare, because all members must have served for a
 * while before a version is adopted. The leader asks for their versions every `topicEmptyMs`.
 */
export const SHORT_UPGRADE: Partial<Profile> = {
  hasOldBuilds: true,
  hostileMs: 8_000,
  strokeMs: 2_500,
  tickMs: 25,
  thinkMs: 500,
  readMs: 500,
  calmFactor: 1,
  inspectMs: 1_500,
  topicEmptyMs: 200,
};

export function isUpgraded({ history }: Setting): boolean {
  return history.machine.clusterVersion === NEWEST_CLUSTER_VERSION;
}

/** Upgrades each founding member at its own time in the fault phase, in most runs. */
export function upgradeUnderFaults(setting: Setting, group: Group): void {
  const { world, profile } = setting;
  const chance = world.chance.stream("upgrade");
  if (!chance.of(UNDER_FAULTS_CHANCE)) return;
  for (const node of group.nodes)
    world.after(chance.between(0, UPGRADE_SHARE * profile.hostileMs), () => node.upgrade());
  world.after(profile.hostileMs, () => {
    if (isUpgraded(setting)) world.counts["upgrades under faults"] += 1;
  });
}
