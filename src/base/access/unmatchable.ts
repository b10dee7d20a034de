/** Recognizes the grants and deny rules that can never apply. */
import {
  ALARMS_PREFIX,
  CLIENTS_PREFIX,
  DEAD_PREFIX,
  PINS_PREFIX,
  REPLY_PREFIX,
} from "../topic-names/topic-name.ts";
import { type AccessGrant, ADMINS, ANONYMOUS } from "./model.ts";

/** The first levels of the broker's own topics. No other topic begins with `$`. */
const RESERVED = ["$SYS/", ALARMS_PREFIX, CLIENTS_PREFIX, DEAD_PREFIX, PINS_PREFIX, REPLY_PREFIX];

/** Says why a grant or a deny rule can match nothing, or returns `undefined` if it can match. */
export function whyNoMatch(op: "grant" | "deny", { to, filter }: AccessGrant): string | undefined {
  if (op === "deny" && to === ADMINS) return "administrators are exempt from deny rules";
  if (op === "grant" && to === ANONYMOUS && filter.replaceAll("%%", "").includes("%u"))
    return "an unauthenticated client has no name for %u";
  if (!filter.startsWith("$") || RESERVED.some((prefix) => `${filter}/`.startsWith(prefix))) return undefined;
  if (filter.startsWith("$share/"))
    return "a shared subscription is checked by its filter, so leave out $share/NAME/";
  if (filter.startsWith("$delayed/"))
    return "a delayed message is checked by its topic, so leave out $delayed/SECONDS/";
  return `the only topics that begin with $ are under ${RESERVED.join(", ")}`;
}
