/**
 * Reports a member's corrupt files to operators: the schema of GET /damage, and the problems in the overview.
 */
import * as z from "zod";
import type { OverviewProblem } from "../base/report.ts";
import { HOUR_MS, problem, whole } from "./problems.ts";

const hole = z.object({
  topic: z
    .string()
    .nullable()
    .describe(
      "The topic of the unreadable messages, or null if it is unknown because the index is lost too.",
    ),
  messages: z.number().describe("The number of unreadable messages. An upper bound if `topic` is null."),
  firstId: z.string(),
  lastId: z.string(),
});

/** The explanation and advice shown to operators for each state of a corrupt file. */
export const DAMAGE_ADVICE = {
  repairing: "The node is repairing it. Check the disk.",
  unanswered: "A member that may have a copy is down or behind. Start or remove that member.",
  "no-room": "The disk has too little free space for a repaired copy. Free up space.",
  "no-copy":
    "There is no intact copy. Restore a backup, or run `jangada damage give-up` at this node to continue without the damaged messages.",
  "beyond-repair":
    "The node cannot repair this file, and will not start again. In a cluster, replace the node. Otherwise export what you need, and restore a backup.",
} as const;

export type DamageState = keyof typeof DAMAGE_ADVICE;

export const damagedFile = z.object({
  path: z.string().describe("The file's path, relative to the data directory."),
  state: z.enum(Object.keys(DAMAGE_ADVICE) as DamageState[]),
  messages: z.number().describe("An upper bound on the number of unreadable messages in the file."),
  holes: z.array(hole).describe("The first 100 ranges of unreadable messages."),
});

export const damageReport = z.object({
  nodeId: z.string(),
  files: z.array(damagedFile),
  checking: z.boolean().describe("Whether a requested check of the files is still in progress."),
  checkedAt: z.number().nullable().describe("When the node last finished checking its files for corruption."),
  repairedAt: z
    .number()
    .nullable()
    .describe("When the node last replaced a damaged file, or null if it has not done so since startup."),
});

export type DamagedFileRow = z.infer<typeof damagedFile>;
export type DamageReport = z.infer<typeof damageReport>;

/** The interface through which the HTTP routes inspect and control a member's repair of corrupt files. */
export interface DamageControl {
  readonly damagedFiles: number;
  report(): DamageReport;
  /** Starts checking all files for corruption now. */
  check(): void;
  /**
   * Permanently abandons a file's unreadable messages if there are at most `messagesMax`, and resolves with a
   * description of them. Rejects with `give_up_refused`.
   */
  giveUp(path: string, messagesMax: number): Promise<Pick<DamagedFileRow, "messages" | "holes">>;
}

const FILES_NAMED_MAX = 10;

export function damageText(
  { path, messages }: Pick<DamagedFileRow, "path" | "messages">,
  node: string,
): string {
  const effect = messages > 0 ? `, and up to ${whole(messages)} of its messages cannot be read there` : "";
  return `The file ${path} of node ${node} is damaged${effect}.`;
}

export function* damageProblems(
  { nodeId: node, files, repairedAt }: DamageReport,
  nowMs: number,
): Iterable<OverviewProblem> {
  for (const file of files.slice(0, FILES_NAMED_MAX))
    yield problem("damaged", true, {
      node,
      subject: file.path,
      topics: [...new Set(file.holes.flatMap(({ topic }) => topic ?? []))],
      cause: damageText(file, node),
      remedy: DAMAGE_ADVICE[file.state],
    });
  if (repairedAt !== null && nowMs - repairedAt < HOUR_MS)
    yield problem("repaired", false, {
      node,
      cause: `In the last hour node ${node} replaced a damaged file.`,
      remedy: "Its log names the file. Check the disk, and replace it if this happens again.",
    });
}
