/** Defines the access control commands, and the actor: the client on whose behalf a command is submitted. */
import type { AccessChange, CertificateId, Identity } from "../../base/access/model.ts";
import type { Revocation, RevocationTarget } from "../../base/access/revocations.ts";
import type { Observation } from "../../base/access/token-observations.ts";

/** Atomically changes users, grants, deny rules, limits and token issuers. */
export interface ChangeAccessCommand {
  readonly kind: "change-access";
  readonly changes: readonly AccessChange[];
}

/** Invalidates one login cookie, including any copies of it. */
export interface LogOutCommand {
  readonly kind: "log-out";
  readonly user: string;
  readonly cookie: string;
  readonly expiresAtMs: number;
}

/** Revokes one token, or a user's earlier tokens. */
export interface RevokeTokensCommand {
  readonly kind: "revoke-tokens";
  readonly revocation: Revocation;
}

/** Removes a revocation, so that its tokens or its certificate work again. */
export interface RestoreTokensCommand extends RevocationTarget {
  readonly kind: "restore-tokens";
}

/** Revokes client certificates, or those of intermediate CAs. Added in cluster version 12. */
export interface RevokeCertificatesCommand {
  readonly kind: "revoke-certificates";
  readonly certificates: readonly CertificateId[];
}

/** Records what a node has seen in a verified token. Added in cluster version 12. */
export interface ObserveTokenCommand {
  readonly kind: "observe-token";
  readonly issuer: string;
  readonly observation: Observation;
}

export type AccessCommand =
  | ChangeAccessCommand
  | LogOutCommand
  | RevokeTokensCommand
  | RestoreTokensCommand
  | RevokeCertificatesCommand
  | ObserveTokenCommand;

/** The client on whose behalf a node submits a publish or a management command. */
export interface CommandActor {
  /**
   * The revision of the access rules under which the node authorized the command. The state machine
   * authorizes the command again if the rules have changed since.
   */
  readonly revision: number;
  /** The client's identity, or `null` to use the identity of the publishing MQTT session. */
  readonly identity: Identity | null;
}
