/** GET /node and GET /login for the client commands. */

import { ClientFailure } from "../base/failure.js";
import { address, type Fields, fieldsOf, jsonOf, request } from "./http.js";
import { isRefusal } from "./identity.js";

/** Empty for a node of an older build, which has no such route. */
async function factsAt(base: URL, path: string): Promise<Fields> {
  try {
    return fieldsOf(jsonOf(await request(address(base, path))));
  } catch (failure) {
    if (failure instanceof ClientFailure && failure.code === "not_found") return {};
    throw failure;
  }
}

/** Empty also for a login that may not read them. Throws `ClientFailure`. */
export function nodeFacts(base: URL): Promise<Fields> {
  return factsAt(base, "node").catch((failure: unknown) => {
    if (isRefusal(failure) && failure.code !== "login_failed") return {};
    throw failure;
  });
}

/** Whether the node serves every client without a login, as an older build does. Throws `ClientFailure`. */
export async function isOpen(base: URL): Promise<boolean> {
  return (await factsAt(base, "login"))["open"] !== false;
}
