/** Tests that a write has a deadline when an edge forwards it to a member. */
import { once } from "node:events";
import { request } from "node:http";
import { expect, it } from "vitest";
import { OPEN_IDENTITY } from "../../../src/base/access/model.ts";
import { dialMember } from "../../../src/replica/feed/net/dial-member.ts";
import { post, started } from "../edges/stage.ts";

it("a deletion that an edge forwarded to a member is refused if it arrives a minute late", async () => {
  const member = await started();
  await post(member, "door", "closed");
  const deleteAfter = async (ms: number): Promise<number> => {
    const socket = await dialMember(member.url, "request", null);
    const client = JSON.stringify({ login: OPEN_IDENTITY, address: "::1", passedAtMs: Date.now() - ms });
    const headers = { "jangada-client": Buffer.from(client).toString("base64url") };
    const options = { method: "DELETE", path: "/topics/door", headers, createConnection: () => socket };
    const [answer] = await once(request(options).end(), "response");
    return answer.resume().statusCode;
  };
  await expect(deleteAfter(60_000)).rejects.toThrow();
  expect(await deleteAfter(0)).toBe(204);
});
