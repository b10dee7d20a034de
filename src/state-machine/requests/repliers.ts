/** Decides who may reply to a request, apart from the workers that hold it as a job. */
import { covers } from "../../base/access/filters.ts";
import type { Permissions } from "../../base/access/permissions.ts";

/**
 * Returns whether a client may write at least one topic. From cluster version 12, a reply needs that, or every
 * reader of a request could reply in place of the device.
 */
export function writesAnything({ isAdmin, write, denied }: Permissions): boolean {
  return isAdmin || write.some((granted) => !denied.write.some((filter) => covers(filter, granted)));
}
