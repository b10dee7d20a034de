/** The requests that add a device: its grants and its user. */

import { HOME, node } from "../api.ts";
import { isLoopback, mqttAddressOf } from "../command-lines.ts";
import { access } from "./api.ts";
import { type DeviceType, grantsOf } from "./device-types.ts";

/** Matches a name that is valid both as a user name and as one level of a topic. */
const NAME = /^[\p{L}\p{N}][\p{L}\p{N}._-]{0,63}$/u;

interface NewDevice {
  readonly name: string;
  readonly type: DeviceType;
  readonly hasOptionalGrant: boolean;
}

export interface AddedDevice {
  readonly name: string;
  readonly instructions: string;
  readonly settings: Readonly<Record<string, string>>;
  readonly warnings: readonly string[];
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
  await grantAccess(device);
  const { password = "" } = await access.addUser(name, { groups: type.group ? [type.group] : [] });
  // Use TLS if the node has it, because its plain port then accepts only local connections by default.
  const address = mqttAddressOf(HOME, endpoint, endpoint.mqttsPort !== undefined);
  const localOnly = `${address.host} works only on the node's machine. On another device, enter that machine's network address instead, and run the node with --host 0.0.0.0.`;
  return {
    name,
    instructions: `${type.instructions}${address.isTls ? " This port needs TLS." : ""}`,
    settings: type.settings({ ...address, user: name, password }),
    warnings: isLoopback(address.host) ? [localOnly] : [],
  };
}
