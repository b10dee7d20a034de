/** Tests which web pages may take a backup. */
import { expect, it } from "vitest";
import { type Account, Admin } from "../clients/closed-node.ts";
import { edgeOf, secretFile, started } from "../edges/stage.ts";

const LISTED = "https://app.example";

const basic = ({ user, password }: Account): string => `Basic ${btoa(`${user}:${password}`)}`;

async function statusOf(url: string, headers: Record<string, string>): Promise<number> {
  const response = await fetch(`${url}/backup`, { method: "POST", headers });
  await response.arrayBuffer();
  return response.status;
}

it("a web page can download a backup only if it is the node's own page and its user is an administrator", async () => {
  const config = { corsOrigins: [LISTED], clusterSecretFile: secretFile() };
  const member = await started(config);
  expect(await statusOf(member.url, { origin: member.url })).toBe(403);
  const admin = await Admin.close(member.url);
  const authorization = basic(admin.account);
  const reader = basic(await admin.addUser("ana", "#"));
  for (const { url } of [member, await edgeOf([member], config)]) {
    expect(await statusOf(url, { authorization, origin: url })).toBe(200);
    expect(await statusOf(url, { origin: url })).toBe(401);
    expect(await statusOf(url, { authorization: reader, origin: url })).toBe(403);
    expect(await statusOf(url, { authorization, origin: LISTED })).toBe(403);
    expect(await statusOf(url, { authorization, origin: "null" })).toBe(403);
    expect(await statusOf(url, { authorization, origin: url, "sec-fetch-site": "cross-site" })).toBe(403);
    const behindProxy = { origin: "https://proxy.example", "sec-fetch-site": "same-origin" };
    expect(await statusOf(url, { authorization, ...behindProxy })).toBe(200);
  }
});
