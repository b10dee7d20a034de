/** The requests that add a device: its retention rules, its grants and its user. */

import { formatBytes } from "../../../../common/format.js";
import { removalsText, removesAny } from "../../../../common/removals.js";
import type * as Api from "../../../js/src/wire.js";
import { HOME, node, read, request } from "../api.js";
import { mqttAddressOf } from "../command-lines.js";
import { overlaps } from "../permissions.js";
import { access } from "./api.js";
import { type DeviceType, grantsOf, type ReadingsRule } from "./device-types.js";

/** Matches a name that is valid both as a user name and as one level of a topic. */
const NAME = /^[\p{L}\p{N}][\p{L}\p{N}._-]{0,63}$/u;
const LOOPBACK = /^(?:localhost|.*\.localhost|127\.[\d.]+|0\.0\.0\.0|::1?)$/;
const DAY_MS = 86_400_000;

/** The choices for how long to keep a device's readings, in days. They allow for leap days. */
export const RETENTION_DAYS: Readonly<Record<string, number>> = {
  "5 years": 1_827,
  "1 year": 366,
  "30 days": 30,
};

interface NewDevice {
  readonly name: string;
  readonly type: DeviceType;
  readonly hasOptionalGrant: boolean;
  /** A key of `RETENTION_DAYS`, or "" to set no retention rule. */
  readonly keep: string;
}

interface Remarks {
  readonly notes: readonly string[];
  readonly warnings: readonly string[];
}

export interface AddedDevice extends Remarks {
  readonly name: string;
  readonly instructions: string;
  readonly settings: Readonly<Record<string, string>>;
}

/**
 * Sets a retention rule for a device's readings. The rule has a budget, because the node's own size limit
 * would otherwise evict them early. It never shortens an existing age limit or removes a stored message.
 */
async function keepReadings({ name, keep }: NewDevice, readings: ReadingsRule): Promise<Remarks> {
  const days = RETENTION_DAYS[keep];
  if (days === undefined) return { notes: [], warnings: [] };
  const filter = readings.filter.replace("%u", name);
  const topic = filter.replace("#", "reading");
  const { ageMs, last, rule } = await read<Api.RetentionReason>(
    `retention/why?${new URLSearchParams({ topic })}`,
  );
  const describe = (kept: Api.RetentionRule | null): string[] => [
    `The retention rule ${kept?.filter} keeps its readings for at least ${keep}, in up to ${formatBytes(kept?.bytes ?? 0)}.`,
  ];
  const isLongEnough = last === null && (ageMs === null || ageMs >= days * DAY_MS);
  if (isLongEnough && rule?.bytes) return { notes: describe(rule), warnings: [] };
  // The new rule can override others, such as `devices/+/energy`, so it gets the longest of their ages.
  const { rules, defaults } = await read<Api.RetentionRules>("retention");
  const ages = rules
    .filter((other) => other.last === null && overlaps(other.filter, filter))
    .map((other) => other.ageMs ?? Number.POSITIVE_INFINITY);
  const longestMs = Math.max(days * DAY_MS, defaults.ageMs ?? Number.POSITIVE_INFINITY, ...ages);
  const replaced = rule?.filter === filter ? rule : null;
  const limits = {
    ageMs: Number.isFinite(longestMs) ? longestMs : null,
    bytes: replaced?.bytes ?? readings.budget,
    whenFull: replaced?.whenFull ?? "drop",
  };
  const set = async (dryRun: boolean): Promise<Api.RetentionChange> =>
    (await request("PUT", `retention?dryRun=${dryRun}&${new URLSearchParams({ filter })}`, limits)).json();
  const { removes } = await set(true);
  if (removesAny(removes))
    throw new Error(
      `a rule for ${filter} would remove ${removalsText(removes)}; leave the retention unchanged here, and set it on the Retention tab`,
    );
  const change = await set(false);
  return { notes: describe(change.rule), warnings: change.warnings };
}

/**
 * Gives a device the grants of its type. The first device of a type sets up its group. If the group already
 * has grants, the missing ones go to the device alone, so that the other members gain no permission.
 */
async function grantAccess({ name, type, hasOptionalGrant }: NewDevice): Promise<void> {
  const existing = (await access.grants()).grants.filter(({ to }) => to === type.group);
  const grantee = existing.length === 0 ? (type.group ?? name) : name;
  for (const [permissions, filter] of grantsOf(type, hasOptionalGrant)) {
    const missing = permissions
      .split(",")
      .filter((right) => !existing.some((grant) => grant.right === right && grant.filter === filter));
    if (missing.length > 0) await access.grant(grantee, missing, filter);
  }
}

/**
 * Adds a device, and returns what to enter in it. The user is created last and the other steps are
 * idempotent, so the call can be repeated if one of them fails.
 */
export async function addDevice(device: NewDevice): Promise<AddedDevice> {
  const { name, type } = device;
  if (!NAME.test(name))
    throw new Error(
      "use up to 64 letters, digits, dots, hyphens and underscores for the name, as in living-room",
    );
  if (type.reserved?.test(name))
    throw new Error(`other ${type.label} devices use the topics of ${name}; choose another name`);
  const [{ users }, endpoint] = await Promise.all([access.users(name, ""), node.mqttEndpoint()]);
  if (users.some((user) => user.name === name))
    throw new Error(
      `the user ${name} exists; choose another name, or give it a new password on the Access tab`,
    );
  const remarks: Remarks[] = [];
  for (const readings of type.readings ?? []) remarks.push(await keepReadings(device, readings));
  const notes = remarks.flatMap((remark) => remark.notes);
  if (notes.length > 0) notes.push("The Retention tab warns if that is too little space.");
  const warnings = [...new Set(remarks.flatMap((remark) => remark.warnings))];
  await grantAccess(device);
  const { password = "" } = await access.addUser(name, { groups: type.group ? [type.group] : [] });
  // Use TLS if the node has it, because its plain port then accepts only local connections by default.
  const address = mqttAddressOf(HOME, endpoint, endpoint.mqttsPort !== undefined);
  const localOnly = `${address.host} works only on the node's machine. On another device, enter that machine's network address instead, and run the node with --host 0.0.0.0.`;
  return {
    name,
    instructions: `${type.instructions}${address.isTls ? " This port needs TLS." : ""}`,
    settings: type.settings({ ...address, user: name, password }),
    notes,
    warnings: LOOPBACK.test(address.host) ? [localOnly, ...warnings] : warnings,
  };
}
