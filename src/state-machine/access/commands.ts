/** The commands about access, and the actor that any command may name. */
import type { AccessChange, Login } from "../../base/access/model.js";

/** Changes users, grants, limits and issuers: all of the changes or none. Since behaviour 4. */
export interface ChangeAccessCommand {
  readonly kind: "change-access";
  readonly changes: readonly AccessChange[];
}

/** Ends the login of one cookie, and so of its copies. Since behaviour 6. */
export interface LogOutCommand {
  readonly kind: "log-out";
  readonly user: string;
  readonly cookie: string;
  readonly expiresAtMs: number;
}

export type AccessCommand = ChangeAccessCommand | LogOutCommand;

/** The client for which a node submits a publish or an act of management. Since behaviour 6. */
export interface Actor {
  /** The revision of the rules by which the node allowed the command. The machine checks again if they have changed since. */
  readonly revision: number;
  /** `null` for the login of the session that publishes. */
  readonly login: Login | null;
}
