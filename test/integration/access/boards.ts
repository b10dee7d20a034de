/** Tokens with the permissions for many boards, and a check of the table of sizes in docs/reference/identity-providers.md. */
import { randomUUID } from "node:crypto";
import { expect } from "vitest";
import { readText } from "../../tidy/source.ts";
import { RSA } from "../../unit/security/provider.ts";
import { Admin } from "../clients/closed-node.ts";
import { type Logged, started } from "../edges/stage.ts";

export const bearer = (token: string) => ({ authorization: `Bearer ${token}` });

export async function nodeWithIssuer(): Promise<Logged> {
  const node = await started();
  const issuer = { audience: "broker", algorithms: ["RS256"], keys: [RSA.jwk], grantsClaim: "grants" };
  await (await Admin.close(node.url)).ask("PUT", "/access/issuers?name=idp", issuer);
  return node;
}

export function tokenWith(grants: unknown): Promise<string> {
  return RSA.sign({ iat: Math.floor(Date.now() / 1_000), jti: randomUUID(), grants });
}

/** Returns one string for each of `count` boards, whose ids begin at 100. */
export function boards(count: number): string[] {
  return Array.from({ length: count }, (_, at) => `read,write,publisher:boards/${100 + at}/#`);
}

export function asObjects(grants: readonly string[]): object[] {
  return grants.flatMap((grant) => {
    const [rights = "", filter] = grant.split(":");
    return rights.split(",").map((right) => ({ right, filter }));
  });
}

/** Checks that the numbers of boards in the table's row fit, and that they are rounded down by at most a tenth. */
export async function expectDocumentedFit(
  row: string,
  fits: (grants: readonly unknown[]) => Promise<boolean>,
): Promise<void> {
  const line = new RegExp(`^\\| \\[?${row}.* \\| (\\d+) \\| (\\d+) \\|$`, "m");
  const [, strings, objects] = line.exec(readText("docs/reference/identity-providers.md"))!;
  for (const [documented, grantsOf] of [
    [Number(strings), boards],
    [Number(objects), (count: number) => asObjects(boards(count))],
  ] as const) {
    let most = 0;
    for (let step = 256; step >= 1; step /= 2) if (await fits(grantsOf(most + step))) most += step;
    expect.soft(documented, row).toBeLessThanOrEqual(most);
    expect.soft(documented, row).toBeGreaterThanOrEqual(0.9 * most);
  }
}
