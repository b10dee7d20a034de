/** Imitates the four independent rules by which a leader of release 1.3.0 hands over. */
import type { PolicyFactory } from "./model.ts";

export const policyOfRelease130: PolicyFactory = (id, cluster) => {
  const others = cluster.ids.filter((other) => other !== id && !cluster.faultsOf(other).isDown);
  const isMajority = (voters: readonly string[]): boolean => 2 * voters.length > cluster.ids.length;
  const withSpace = (): string[] => others.filter((it) => !cluster.faultsOf(it).isFull);
  let slowAt = Number.NEGATIVE_INFINITY;
  let snapshotAt = Number.NEGATIVE_INFINITY;

  const forFullDisk = (): string | undefined =>
    isMajority(withSpace())
      ? (withSpace().find((it) => cluster.isCaughtUp(it)) ?? withSpace()[0])
      : undefined;
  const forDamage = (): string | undefined =>
    withSpace().find((it) => cluster.isCaughtUp(it) && !cluster.faultsOf(it).isDamaged);
  const forSlowDisk = (): string | undefined => {
    const fast = others.filter((it) => cluster.writeMsOf(it) <= 100 && !cluster.faultsOf(it).needsSnapshot);
    if (cluster.second - slowAt < 60 || !isMajority(fast)) return undefined;
    const views = cluster.views();
    const to = fast.find((it) => cluster.isCaughtUp(it) && (views.get(it)?.handedOverMs ?? 3.6e6) >= 3.6e6);
    if (to !== undefined) slowAt = cluster.second;
    return to;
  };

  return {
    handedOverMs: () => (Number.isFinite(slowAt) ? 1_000 * (cluster.second - slowAt) : null),
    check(): void {
      const { isFull, isDamaged } = cluster.faultsOf(id);
      const to =
        (isFull ? forFullDisk() : undefined) ??
        (isDamaged ? forDamage() : undefined) ??
        (cluster.slowForMsOf(id) >= 10_000 ? forSlowDisk() : undefined);
      if (to !== undefined) void cluster.transfer(to);
    },
    async maySendSnapshot(): Promise<boolean> {
      const to = others.find((it) => cluster.faultsOf(it).keepsMore && !cluster.faultsOf(it).needsSnapshot);
      if (to === undefined || cluster.faultsOf(id).keepsMore || cluster.second - snapshotAt < 60) return true;
      snapshotAt = cluster.second;
      await cluster.transfer(to);
      return false;
    },
  };
};
