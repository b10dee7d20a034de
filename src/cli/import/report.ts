/** Formats the import plan as a report that says how each line of mosquitto.conf is handled. */
import { offerText } from "../access/api.js";
import { counted, oneLine } from "../base/output.js";
import { type Line, VERDICTS, type Verdict } from "./conf/line.js";
import { isShown, scopeOf } from "./conf/options.js";
import type { Plan } from "./plan/plan.js";

const HIDDEN = "***";

/**
 * Formats a configuration line with possible passwords masked. An unknown word is masked too, because it may
 * be a password that wrapped onto its own line.
 */
function shown({ option, value }: Line): string {
  const looksLikeOption = value !== "" && /^[a-z][a-z_.]*\d?$/i.test(option);
  if (scopeOf(option) === undefined && !looksLikeOption) return HIDDEN;
  const hasLogin = option.startsWith("address") && value.includes("@");
  return `${option} ${value === "" || (isShown(option) && !hasLogin) ? value : HIDDEN}`.trim();
}

const isNotable = ({ kind }: Verdict): boolean => kind !== "carried" && kind !== "unneeded";

/**
 * Returns the lines of the import report. If `isWhole` is false, includes only the verdicts that need the
 * user's attention.
 */
export function reportOf(plan: Plan, isWhole: boolean): readonly string[] {
  const entry = (head: string, verdicts: readonly Verdict[]): readonly string[] => {
    const said = verdicts.filter((one) => isWhole || isNotable(one));
    return said.length === 0
      ? []
      : [head, ...said.map(({ kind, detail }) => `    ${VERDICTS[kind]}: ${detail}`)];
  };
  return [
    ...plan.conf.lines.flatMap((line) => entry(`${line.place}: ${shown(line)}`, line.verdicts)),
    ...entry(`${plan.conf.path}, as a whole:`, plan.remarks),
    ...ofAcl(plan),
  ].map(oneLine);
}

function ofAcl({ logins: { acl }, rules }: Plan): readonly string[] {
  if (acl === undefined || rules === undefined) return [];
  const more = rules.differenceCount - rules.differences.length;
  return [
    ...rules.differences.flatMap(({ line, detail, offers }) => [
      `${acl.path}:${line}:`,
      `    ${VERDICTS.differs}: ${detail.replace("--anonymous", "allow_anonymous true")}`,
      ...offers.map((offer) => `    ${offerText(offer)}`),
    ]),
    ...(more > 0 ? [`${acl.path}: and ${more} more lines that work differently`] : []),
  ];
}

/**
 * Returns a one-line summary of the plan, which counts each configuration line under its most severe verdict.
 */
export function summaryOf({ conf }: Plan): string {
  const kinds = Object.keys(VERDICTS) as (keyof typeof VERDICTS)[];
  const gravest = conf.lines.map(({ verdicts }) =>
    kinds.findLast((kind) => verdicts.some((one) => one.kind === kind)),
  );
  const parts = kinds.flatMap((kind) => {
    const count = gravest.filter((one) => one === kind).length;
    return count === 0 ? [] : [`${VERDICTS[kind]} ${count}`];
  });
  return `read ${counted(conf.lines.length, "line")} and ${counted(conf.commentCount, "comment")}${parts.length > 0 ? ": " : ""}${parts.join(", ")}`;
}
