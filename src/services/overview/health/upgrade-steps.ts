/**
 * Reports the commands that programs need because of the access rules of cluster version 12. They come from the
 * requests that each process has seen, and from the stored consumers and schedules.
 */
import { quoted, shellPrintfExpression } from "../../../../common/format.ts";
import { systemScheduler } from "../../../../common/scheduler.ts";
import type { Identity } from "../../../base/access/model.ts";
import type { Clock } from "../../../base/runtime/clock.ts";
import { SAFE_ACCESS_SINCE } from "../../../state-machine/cluster-version.ts";
import { identityIn } from "../../../state-machine/delays/delay-records.ts";
import { PendingPublish } from "../../../state-machine/delays/delays.ts";
import type { Machine } from "../../../state-machine/machine.ts";
import { commandsOf, lacksWorkers, readerSteps, type Step } from "../../consumers/worker-steps.ts";
import type { OverviewProblem } from "../base/report.ts";
import { problem, whole } from "./problems.ts";

/**
 * How long the steps that follow from the state are cached, since finding them may scan a million delayed
 * messages. A change to the access rules or to a consumer's workers shows at once.
 */
const SEARCH_MS = 60_000;
const CAUSES_NAMED_MAX = 5;
const COMMANDS_NAMED_MAX = 20;

interface Sources {
  readonly clock: Pick<Clock, "monotonicMs">;
  readonly machine: () => Machine;
  /** Returns whether the administrator lets an identity's schedules outlive it. See `Gate.mayOutlive`. */
  readonly mayOutlive: (identity: Identity) => boolean;
}

export class StoredSteps {
  readonly #sources: Sources;
  #last: { readonly key: string; readonly atMs: number; readonly found: Promise<Step[]> } | null = null;

  constructor(sources: Sources) {
    this.#sources = sources;
  }

  /** Returns the steps that the stored consumers and schedules are likely to need. */
  find(): Promise<Step[]> {
    const { clock, machine } = this.#sources;
    const { access, consumers } = machine();
    const undecided = [...consumers.all()].filter(lacksWorkers);
    const key = [access, ...undecided].map(({ revision }) => revision).join();
    const atMs = clock.monotonicMs();
    if (this.#last?.key !== key || atMs >= this.#last.atMs + SEARCH_MS) {
      const searches = Promise.all([readerSteps(access, undecided), this.#scheduleSteps()]);
      this.#last = { key, atMs, found: searches.then((steps) => steps.flat()) };
    }
    return this.#last.found;
  }

  /** A stored schedule keeps running, but the program that made it cannot make it again. */
  async #scheduleSteps(): Promise<Step[]> {
    const { machine, mayOutlive } = this.#sources;
    const { access } = machine();
    const issuers = new Set<string>();
    if ([...access.issuers()].length > 0)
      await systemScheduler.each(machine().delayed(), (waiting) => {
        if (waiting.schedule === undefined || waiting.dueMs === 0 || !(waiting instanceof PendingPublish))
          return;
        const identity = identityIn(waiting.body);
        if (identity.by !== "token" || issuers.has(identity.issuer) || mayOutlive(identity)) return;
        if (waiting.stopReason(access, true) === null) issuers.add(identity.issuer);
      });
    return [...issuers].map((issuer) => ({
      cause: `tokens of the issuer ${JSON.stringify(issuer)} create schedules (the stored ones keep running)`,
      command: `jangada issuer set ${quoted(issuer)} --allow-delayed`,
    }));
  }
}

/** Returns one problem for all `steps`, or none if there are no steps. Only administrators may see it. */
export function upgradeProblems(clusterVersion: number, steps: readonly Step[]): OverviewProblem[] {
  if (steps.length === 0) return [];
  const causes = [...new Set(steps.map(({ cause }) => cause.replaceAll("`", "'")))];
  // A backtick ends a command in a remedy. In a name it is always inside single quotes.
  const commands = commandsOf(steps)
    .sort()
    .map((command) => `\`${command.replaceAll("`", () => `'${shellPrintfExpression("`")}'`)}\``);
  const verdict = clusterVersion < SAFE_ACCESS_SINCE ? "will be refused from" : "is refused since";
  const dismissal = steps.some(({ cause }) => cause.includes(" may pull from "))
    ? ` If a consumer needs no workers, confirm that with \`--unset worker\` at version ${SAFE_ACCESS_SINCE}.`
    : "";
  return [
    problem("upgrade_steps", false, {
      cause: `This ${verdict} cluster version ${SAFE_ACCESS_SINCE}: ${listed(causes, CAUSES_NAMED_MAX, "; ")}.`,
      remedy: `Check the names, and allow what your programs need: ${listed(commands, COMMANDS_NAMED_MAX, " and ")}.${dismissal}`,
    }),
  ];
}

function listed(items: readonly string[], max: number, separator: string): string {
  const more = items.length > max ? ` (and ${whole(items.length - max)} more)` : "";
  return items.slice(0, max).join(separator) + more;
}
