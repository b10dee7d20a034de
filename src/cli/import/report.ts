/** Formats the import plan as a report that says how each line of mosquitto.conf is handled. */
import { counted, oneLine } from "../base/output.ts";
import { type ConfLine, VERDICT_LABELS, type Verdict } from "./conf/line.ts";
import { isShown, scopeOf } from "./conf/options.ts";
import { formatAclReport } from "./plan/acl-report.ts";
import type { Plan } from "./plan/plan.ts";

const HIDDEN = "***";

/**
 * Formats a configuration line with possible passwords masked. A line that does not look like an option with
 * a value is masked entirely, because it may be a password that wrapped onto its own line.
 */
function shown({ option, value }: ConfLine): string {
  const looksLikeOption = value !== "" && /^[a-z][a-z_.]*\d?$/i.test(option);
  if (scopeOf(option) === undefined && !looksLikeOption) return HIDDEN;
  const hasCredentials = option.startsWith("address") && value.includes("@");
  return `${option} ${value === "" || (isShown(option) && !hasCredentials) ? value : HIDDEN}`.trim();
}

const isNotable = ({ kind }: Verdict): boolean => kind !== "carried" && kind !== "unneeded";

/**
 * Returns the report that says how each line of mosquitto.conf is imported. If `isWhole` is false, it omits
 * what was carried over or is not needed, leaving only what needs the user's attention.
 */
export function formatImportReport(plan: Plan, isWhole: boolean): readonly string[] {
  const entry = (head: string, verdicts: readonly Verdict[]): readonly string[] => {
    const said = verdicts.filter((one) => isWhole || isNotable(one));
    return said.length === 0
      ? []
      : [head, ...said.map(({ kind, detail }) => `    ${VERDICT_LABELS[kind]}: ${detail}`)];
  };
  return [
    ...plan.conf.lines.flatMap((line) => entry(`${line.place}: ${shown(line)}`, line.verdicts)),
    ...entry(`${plan.conf.path}, as a whole:`, plan.remarks),
    ...(plan.auth.acl && plan.rules ? formatAclReport(plan.auth.acl.path, plan.rules) : []),
  ].map(oneLine);
}

/**
 * Returns a one-line summary of how many mosquitto.conf lines were carried over, work differently, and so on.
 * A line with several outcomes counts under the most severe.
 */
export function summaryOf({ conf }: Plan): string {
  const kinds = Object.keys(VERDICT_LABELS) as (keyof typeof VERDICT_LABELS)[];
  const gravest = conf.lines.map(({ verdicts }) =>
    kinds.findLast((kind) => verdicts.some((one) => one.kind === kind)),
  );
  const parts = kinds.flatMap((kind) => {
    const count = gravest.filter((one) => one === kind).length;
    return count === 0 ? [] : [`${VERDICT_LABELS[kind]} ${count}`];
  });
  return `read ${counted(conf.lines.length, "line")} and ${counted(conf.commentCount, "comment")}${parts.length > 0 ? ": " : ""}${parts.join(", ")}`;
}
