/** Builds the members' views of a healthy cluster, for tests that then break one thing. */
import type { NodeStatus } from "../../../src/replica/broker.ts";
import type { MemberView } from "../../../src/services/overview/members/member-views.ts";

export interface Faults {
  readonly down?: readonly string[];
  /** Pairs of members, such as "2-3", that cannot reach each other. */
  readonly cut?: readonly string[];
  readonly views?: Readonly<Record<string, Partial<MemberView> | null>>;
}

export const idsOf = (count: number): string[] => Array.from({ length: count }, (_, at) => String(at + 1));

export const disk = (condition: Partial<MemberView["disk"]>): Partial<MemberView> => ({
  disk: { hungMs: null, slowMs: null, typicalMs: 2, ...condition },
});

export function viewsOf(count: number, { down = [], cut = [], views = {} }: Faults = {}) {
  const running = idsOf(count).filter((id) => !down.includes(id));
  const connectedTo = (id: string): string[] =>
    views[id]?.connected ?? running.filter((to) => to !== id && !cut.includes([id, to].sort().join("-")));
  const viewOf = (id: string): MemberView => ({
    leaderId: "1",
    connected: connectedTo(id),
    reached: connectedTo(id),
    losses: {},
    disk: { hungMs: null, slowMs: null, typicalMs: 2 },
    runningMs: 60_000,
    starting: null,
    isStopping: false,
    isCutOff: false,
    mayReplicate: true,
    farBehind: [],
    handedOverMs: null,
    cannotCommit: false,
    steppedDownAgoMs: null,
    overload: null,
    ...views[id],
  });
  return new Map(running.map((id) => [id, views[id] === null ? null : viewOf(id)]));
}

export function statusOf(count: number, learners: readonly string[] = []): NodeStatus {
  const members = idsOf(count).map((id) => ({
    id,
    role: learners.includes(id) ? ("learner" as const) : ("voter" as const),
    peer: `node-${id}:7000`,
    alive: true,
    matchIndex: 0,
  }));
  return { nodeId: "1", leaderId: "", term: 1, commitIndex: 1, appliedIndex: 1, members };
}
