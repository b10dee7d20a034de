/** Formats the lines of a mosquitto ACL file that work differently after the import. */
import type { Imported } from "../../../services/security/mosquitto-files.ts";
import { formatSuggestedGrant } from "../../access/api.ts";
import { VERDICT_LABELS } from "../conf/line.ts";

/** Returns the part of the report that lists the lines of the ACL file at `path` which work differently. */
export function formatAclReport(path: string, rules: Omit<Imported, "changes">): readonly string[] {
  const more = rules.differenceCount - rules.differences.length;
  return [
    ...rules.differences.flatMap(({ line, detail, offers }) => [
      `${path}:${line}:`,
      `    ${VERDICT_LABELS.differs}: ${detail.replace("--anonymous", "allow_anonymous true")}`,
      ...offers.map((offer) => `    ${formatSuggestedGrant(offer)}`),
    ]),
    ...(more > 0 ? [`${path}: and ${more} more lines that work differently`] : []),
  ];
}
