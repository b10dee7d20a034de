/**
 * Finds client ids that two devices use at once. The devices may reach different nodes, so the takeovers of
 * all processes are combined.
 */
import * as z from "zod";
import { formatSpan, quoted } from "../../../../common/format.ts";
import { type NodeLinks, NodeQuery } from "../../../replica/peers/node-query.ts";
import type { OverviewProblem } from "../base/report.ts";
import { problem } from "../health/problems.ts";
import type { ClientAdvice } from "./shapes.ts";
import {
  countSeconds,
  SHARED_ID,
  suspiciousOf,
  type Takeover,
  type Takeovers,
  type TakeoversOfClient,
} from "./takeovers.ts";

const IDS_PER_PROCESS_MAX = 200;
const PROBLEMS_MAX = 10;
const HOSTS_NAMED_MAX = 4;

const QUERY = {
  name: "clients-takeovers",
  question: z.string().nullable(),
  answer: z.array(
    z.object({
      id: z.string(),
      takeovers: z.array(z.object({ at: z.number(), host: z.string(), wasAlive: z.boolean() })),
    }),
  ),
};

/** The takeovers that show each shared client id to be shared. */
type Found = ReadonlyMap<string, readonly Takeover[]>;

export class SharedIds {
  readonly #query: NodeQuery<string | null, TakeoversOfClient[]>;

  constructor(links: NodeLinks, takeovers: Takeovers) {
    this.#query = new NodeQuery(links, QUERY, async (id) => takeovers.recent(id, IDS_PER_PROCESS_MAX));
  }

  /** Returns the cluster's shared client ids. With `id`, only that one is checked. */
  async find(id: string | null = null): Promise<Found> {
    const { responses } = await this.#query.atAll(id);
    const byId = new Map<string, Takeover[]>();
    for (const client of [...responses.values()].flat())
      byId.set(client.id, [...(byId.get(client.id) ?? []), ...client.takeovers]);
    const found = new Map<string, readonly Takeover[]>();
    for (const [clientId, takeovers] of byId) {
      const suspicious = suspiciousOf(takeovers.sort((one, other) => one.at - other.at));
      if (countSeconds(suspicious) >= SHARED_ID.takeovers) found.set(clientId, suspicious);
    }
    return found;
  }

  async problems(): Promise<OverviewProblem[]> {
    const found = await this.find();
    const ids = [...found.keys()].sort();
    const problems = ids.slice(0, PROBLEMS_MAX).map((id) => {
      const { reason, remedy } = sharedIdAdvice(id, found.get(id) ?? []);
      return problem("shared_client_id", false, { subject: id, edge: "mqtt", cause: reason, remedy });
    });
    if (ids.length > PROBLEMS_MAX)
      problems.push(
        problem("shared_client_id", false, {
          cause: `At least ${ids.length} client ids are shared by several devices. Only ${PROBLEMS_MAX} are listed here.`,
          remedy: "`jangada clients` marks the others.",
        }),
      );
    return problems;
  }
}

export function sharedIdAdvice(id: string, takeovers: readonly Takeover[]): ClientAdvice {
  const hosts = [...new Set(takeovers.map(({ host }) => host))].sort().slice(0, HOSTS_NAMED_MAX);
  return {
    reason: `Two or more devices share the client id ${quoted(id)}. They have disconnected each other at least ${takeovers.length} times in the last ${formatSpan(SHARED_ID.withinMs)}, from ${hosts.join(" and ")}.`,
    remedy: "Give each device, and each copy of a program, a client id of its own.",
  };
}
