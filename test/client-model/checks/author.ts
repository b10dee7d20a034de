/** Author: a call is stored as the user that it began with, or it fails. */
import type { History } from "../history.ts";
import { hasUnprovableChange, type Report } from "./facts.ts";

export function checkAuthor(history: History, report: Report): void {
  for (const call of history.calls) {
    const other = call.stored.find(({ user }) => user !== call.user);
    if (other === undefined || hasUnprovableChange(call, history)) continue;
    const rule =
      call.token?.user !== call.user && call.tokenAtMs >= history.userChangedAtMs
        ? "author/no-token-yet"
        : "author/other-user";
    report(rule, `#${call.id} began as ${call.user}, and is stored as ${other.user}`);
  }
}
