/** Exports the overview's problems as metrics, on which the rules in docker/alerts.yml are based. */
import type { Clock } from "../../../base/runtime/clock.ts";
import type { Metrics } from "../../../base/runtime/metrics.ts";
import { type NodeLinks, roleOf } from "../../../replica/peers/node-query.ts";
import { nodeOfProcess } from "../../../state-machine/effects.ts";
import type { OverviewProblem } from "../base/report.ts";
import { cached } from "../base/throttled.ts";
import type { Overview } from "../overview.ts";

/** How long a list of problems is reused, so that frequent scrapes cannot flood the other nodes with queries. */
const KEEP_MS = 1_000;
/** How long a scrape waits for the other nodes. After that it gets the list that the previous scrape began. */
const WAIT_MS = 500;
const LABELS = ["kind", "severity"];

type Problems = readonly OverviewProblem[];

/**
 * A member exports the problems of the whole cluster, and separately those that concern itself or its
 * workers. An edge exports only what it detects by itself, so that its scrape costs the members nothing.
 */
export function registerProblemMetrics(
  metrics: Pick<Metrics, "tally">,
  overview: Pick<Overview, "problems" | "ownProblems">,
  links: Pick<NodeLinks, "self">,
  clock: Clock,
): void {
  const isMember = roleOf(links) === "member";
  const read = withoutLongWait(clock, () => (isMember ? overview.problems() : overview.ownProblems()));
  const labelsOf = (problems: Problems) => problems.map(({ kind, severity }) => ({ kind, severity }));
  if (isMember)
    metrics.tally("problems", "Problems of the whole cluster, as /overview lists them", LABELS, async () =>
      labelsOf(await read()),
    );
  metrics.tally("node_problems", "Problems that concern this node or its workers", LABELS, async () =>
    labelsOf((await read()).filter(({ node }) => node !== null && nodeOfProcess(node) === links.self())),
  );
}

function withoutLongWait(clock: Clock, list: () => Promise<Problems>): () => Promise<Problems> {
  let latest: Problems = [];
  const refresh = cached(clock, KEEP_MS, async () => {
    latest = await list();
  });
  return async () => {
    await new Promise<void>((resolve, reject) => {
      const cancel = clock.after(WAIT_MS, resolve);
      void refresh().then(resolve, reject).finally(cancel);
    });
    return latest;
  };
}
