/** Defines the access control commands, and the actor: the client on whose behalf a command is submitted. */
import type { AccessChange, Identity } from "../../base/access/model.js";

/** Atomically changes users, grants, limits and token issuers. Added in cluster version 4. */
export interface ChangeAccessCommand {
  readonly kind: "change-access";
  readonly changes: readonly AccessChange[];
}

/** Invalidates one login cookie, including any copies of it. Added in cluster version 6. */
export interface LogOutCommand {
  readonly kind: "log-out";
  readonly user: string;
  readonly cookie: string;
  readonly expiresAtMs: number;
}

export type AccessCommand = ChangeAccessCommand | LogOutCommand;

/**
 * The client on whose behalf a node submits a publish or a management command. Added in cluster version 6.
 */
export interface CommandActor {
  /**
   * The revision of the access rules under which the node authorized the command. The state machine
   * authorizes the command again if the rules have changed since.
   */
  readonly revision: number;
  /** The client's identity, or `null` to use the identity of the publishing MQTT session. */
  readonly identity: Identity | null;
}
