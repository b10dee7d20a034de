/** Finds the shared subscription that a request names. */
import * as z from "zod";
import { invalid, JangadaError } from "../../../base/errors.ts";
import { isShareName, isTopicFilter } from "../../../base/topic-names/topic-name.ts";
import { nameOfGroup } from "../../../services/shared-subscriptions/group-status.ts";
import type { SharedGroupView } from "../../../state-machine/shared-subscriptions/group-view.ts";
import type { HttpContext } from "../context.ts";

type Context = Pick<HttpContext, "broker">;
export type GroupName = Pick<SharedGroupView, "share" | "filter">;

const GROUP = /^\$share\/([^/]*)\/(.*)$/s;

/** The query of the routes under /share. */
export const groupQuery = {
  group: z.string().min(1).describe("The group as its workers subscribe to it: `$share/NAME/FILTER`."),
};

/** Parses `$share/NAME/FILTER`. Throws `invalid_request` or `invalid_filter`. */
export function parseGroup(text: string): GroupName {
  const [, share = "", filter = ""] = GROUP.exec(text) ?? [];
  const quoted = JSON.stringify(text.slice(0, 200));
  if (!isShareName(share) || filter === "") {
    // A shell replaces an unquoted `$share` with nothing.
    const cause = text.startsWith("/") ? "; in a shell, $share needs single quotes" : "";
    throw invalid(
      `${quoted} is not a group: give its name and filter, such as '$share/ingest/devices/#'${cause}`,
    );
  }
  if (!isTopicFilter(filter)) throw new JangadaError("invalid_filter");
  return { share, filter };
}

export function groupNotFound(name: GroupName): JangadaError {
  const detail = `there is no group ${JSON.stringify(nameOfGroup(name))}; \`jangada share ls\` lists them`;
  return new JangadaError("share_not_found", detail);
}

export function findGroup({ broker }: Context, { share, filter }: GroupName): SharedGroupView | undefined {
  return broker.state.shares.find(share, filter);
}

/** Returns the named group, which may have ended. Throws `share_not_found`. */
export function existingGroup(context: Context, name: GroupName): SharedGroupView {
  const group = findGroup(context, name);
  if (group === undefined) throw groupNotFound(name);
  return group;
}
