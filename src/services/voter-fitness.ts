/** Supplies the facts that the choice of a leader needs and Raft does not know (see cluster/leader-policy.ts). */
import type { Fitness } from "../../cluster/leader-policy.ts";
import type { FitnessSource, Leadership } from "../../cluster/leadership.ts";
import { RETENTION_KEYS } from "../config/serve-config.ts";
import type { SharedRetentionSettings } from "../replica/cluster-control.ts";
import { areLinked, canAcknowledge, type ViewsByMember } from "./overview/members/member-views.ts";
import type { SelfRepair } from "./repair/self-repair.ts";
import type { MemberSettings } from "./retention/member-settings.ts";
import type { MemberService } from "./service.ts";

export interface VoterFitnessOptions {
  readonly nodeId: string;
  readonly leadership: Leadership;
  readonly views: () => Promise<ViewsByMember>;
  readonly repair: Pick<SelfRepair, "damagedFiles" | "isPeerDamaged">;
  readonly settings: Pick<MemberSettings, "shared" | "ofPeer">;
}

/** The facts are supplied from now on, because a member may lead before its services have started. */
export function createVoterFitness(options: VoterFitnessOptions): MemberService {
  const { leadership, repair } = options;
  leadership.source = { isDamaged: () => repair.damagedFiles > 0, ask: askVoters(options) };
  return {
    start: () => undefined,
    stop: () => undefined,
    metrics: (metrics) =>
      metrics.total(
        "raft_slow_disk_handovers",
        "Times that this member gave up leadership because its disk was slow",
        () => leadership.slowDiskHandovers,
      ),
  };
}

function askVoters({ nodeId, views, repair, settings }: VoterFitnessOptions): FitnessSource["ask"] {
  return async (voters, comparesHistory) => {
    const gathered = voters.length === 0 ? new Map() : views();
    const ask = async (voter: string): Promise<[string, Partial<Fitness>]> => {
      const [given, isDamaged, retention] = await Promise.all([
        gathered,
        repair.isPeerDamaged(voter),
        comparesHistory ? settings.ofPeer(voter) : null,
      ]);
      if (isDamaged === null) return [voter, { isResponding: false }];
      const history = retention === null ? "same" : compareHistory(retention, settings.shared());
      return [voter, { ...fitnessIn(given, nodeId, voter), isDamaged, history }];
    };
    return new Map(await Promise.all(voters.map(ask)));
  };
}

function fitnessIn(views: ViewsByMember, leader: string, voter: string): Partial<Fitness> {
  const view = views.get(voter);
  if (!view) return { isResponding: false };
  const reached = [...views.keys()].filter((member) => member === leader || areLinked(views, leader, member));
  const acknowledges = reached.includes(voter) && canAcknowledge(views, voter);
  return {
    isResponding: view.mayReplicate && !view.isStopping && view.disk.hungMs === null,
    writeMs: (acknowledges ? view.disk.typicalMs : null) ?? Number.POSITIVE_INFINITY,
    isSettled: view.starting === null && reached.every((it) => it === voter || areLinked(views, voter, it)),
    handedOverMs: view.handedOverMs,
  };
}

/**
 * A member keeps more if it has at least one higher retention limit, and no lower one. This strict comparison keeps
 * members from passing leadership around in a circle. Limits that both derive from their disks count as equal.
 */
function compareHistory(theirs: SharedRetentionSettings, own: SharedRetentionSettings): Fitness["history"] {
  const isDerived = (key: string): boolean =>
    [theirs, own].every(({ automatic }) => automatic?.includes(key));
  const keys = RETENTION_KEYS.filter((key) => !isDerived(key));
  const hasHigher = keys.some((key) => theirs[key] > own[key]);
  const hasLower = keys.some((key) => theirs[key] < own[key]);
  if (hasHigher === hasLower) return "same";
  return hasHigher ? "more" : "less";
}
