/** Arithmetic on topic filters: the topics that two have in common, and the filter that a grant stands for. */
import { isTopicFilter } from "../topic-names/topic-name.js";

const PLACEHOLDER = /%[uc%]/g;
const NOT_A_LEVEL = /^$|[+#/]/;

/** The filter of a grant for one client; `null` when a name would reach beyond its own level, or into `$SYS`. */
export function expand(filter: string, user: string, clientId: string): string | null {
  if (!filter.includes("%")) return filter;
  let isSafe = true;
  const expanded = filter.replace(PLACEHOLDER, (placeholder) => {
    if (placeholder === "%%") return "%";
    const name = placeholder === "%u" ? user : clientId;
    isSafe &&= !NOT_A_LEVEL.test(name);
    return name;
  });
  return isSafe && isTopicFilter(expanded) && isReserved(expanded) === isReserved(filter) ? expanded : null;
}

/** The filter that matches exactly the topics that both match; `null` when there are none. */
export function overlap(a: string, b: string): string | null {
  if (isReserved(a) !== isReserved(b)) return null;
  const left = a.split("/");
  const right = b.split("/");
  const both: string[] = [];
  for (let i = 0; i < left.length || i < right.length; i += 1) {
    const [one, other] = [left[i], right[i]];
    if (one === "#" || other === "#") {
      both.push(...(one === "#" ? right : left).slice(i));
      break;
    }
    if (one === undefined || other === undefined) return null;
    if (one !== other && one !== "+" && other !== "+") return null;
    both.push(one === "+" ? other : one);
  }
  return both.join("/") || null;
}

/** Whether `outer` matches every topic that `inner` matches. */
export function covers(outer: string, inner: string): boolean {
  return outer === inner || overlap(outer, inner) === inner;
}

/** Wildcards do not match a first level that begins with `$` (MQTT-4.7.2-1). */
function isReserved(filter: string): boolean {
  return filter.startsWith("$");
}

/** Whether two results of `Rights.within` are equal. */
export function areSameParts(a: readonly string[] | undefined, b: readonly string[] | undefined): boolean {
  if (a === undefined || b === undefined) return a === b;
  return a.length === b.length && a.every((part, i) => part === b[i]);
}
