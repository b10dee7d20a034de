/** Finds the lines of mosquitto.conf whose protection a node cannot reproduce. They stop the import. */
import type { Verdict } from "../conf/line.ts";
import type { Plan } from "./plan.ts";

const isOpening = ({ kind }: Verdict): boolean => kind === "opener";

/** Returns the options of the lines that would make the node more open than mosquitto, apart from `accepted`. */
export function unacceptedOpenings({ conf, remarks }: Plan, accepted: readonly string[] = []): string[] {
  const options = conf.lines.filter(({ verdicts }) => verdicts.some(isOpening)).map(({ option }) => option);
  // Only the default listener, which may have no line of its own, gets such a remark.
  if (remarks.some(isOpening)) options.push("listener");
  return [...new Set(options)].filter((option) => !accepted.includes(option));
}
