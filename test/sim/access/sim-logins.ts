/** Builds the identities of simulated users. A "guest" user gets its permissions from an external login service each time it connects. */
import { ANONYMOUS_IDENTITY, type Identity } from "../../../src/base/access/model.ts";

/** The topic that the login service grants to guests. They have no stored permission of their own for it. */
const ANSWERED_TOPIC = "keep/b";

export function isGuest(user: string): boolean {
  return user.startsWith("guest");
}

/** Returns the topics that a guest may read. They depend on the connection number at the end of the password. */
export function guestReads(user: string, password: string): readonly string[] {
  return isGuest(user) && /[0-24-68]$/.test(password) ? [ANSWERED_TOPIC] : [];
}

export function guestWrites(user: string): readonly string[] {
  return isGuest(user) ? [ANSWERED_TOPIC] : [];
}

export function simLogin(user: string, password: string, revision: number): Identity {
  if (!isGuest(user)) return { ...ANONYMOUS_IDENTITY, by: "password", user, revision };
  const grants = { read: guestReads(user, password), write: guestWrites(user) };
  return { ...ANONYMOUS_IDENTITY, by: "service", user, revision, grants };
}
