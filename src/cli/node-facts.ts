/** GET /node for the client commands. */
import { ClientFailure } from "./failure.js";
import { address, type Fields, fieldsOf, jsonOf, request } from "./http.js";

/** Empty for a node of an older build, which has no such route. Throws `ClientFailure`. */
export async function nodeFacts(base: URL): Promise<Fields> {
  try {
    return fieldsOf(jsonOf(await request(address(base, "node"))));
  } catch (failure) {
    if (failure instanceof ClientFailure && failure.code === "not_found") return {};
    throw failure;
  }
}
