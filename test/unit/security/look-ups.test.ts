/** Tests that DNS lookups for login services, token issuers and webhooks share one thread, so another stays free for peers. */
import dns from "node:dns";
import { syncBuiltinESMExports } from "node:module";
import { setImmediate as turn } from "node:timers/promises";
import { expect, it, onTestFinished, vi } from "vitest";
import { systemAddresses } from "../../../src/protocols/dial/addresses.ts";
import { Jwks } from "../../../src/services/security/jwks.ts";
import { LoginUrl } from "../../../src/services/security/service/login-url.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { RSA, startProvider } from "./provider.ts";

it("DNS lookups for a login service or token issuer go ahead of the queued lookups for webhooks", async () => {
  const begun: string[] = [];
  const { promise: released, resolve: release } = Promise.withResolvers<void>();
  const find = async (name: string) => {
    begun.push(name);
    await released;
    return [{ address: "127.0.0.1", family: 4 }];
  };
  const { port } = new URL((await startProvider([RSA])).jwksUrl);
  const spies = [
    vi.spyOn(dns.promises, "lookup").mockImplementation(find as never),
    vi
      .spyOn(dns, "lookup")
      .mockImplementation(
        ((name: string, _: unknown, done: (...found: unknown[]) => void) =>
          void find(name).then((found) => done(null, found))) as never,
      ),
  ];
  syncBuiltinESMExports();
  onTestFinished(async () => {
    release();
    // Let the queued lookups finish, so that none reaches the real resolver.
    await turn();
    for (const spy of spies) spy.mockRestore();
    syncBuiltinESMExports();
  });

  const webhooks = ["first.test", "second.test"].map((name) => systemAddresses([]).resolve(name));
  const service = new LoginUrl(`http://login.test:${port}`, { loginSecretFile: null, loginCa: null }, 0);
  onTestFinished(() => service.close());
  const answer = service.ask({} as never, new AbortController());
  const issuer = new Jwks({
    url: `http://issuer.test:${port}`,
    algorithms: ["RS256"],
    clock: new ManualClock(),
    isInUse: () => true,
    onFailure: expect.unreachable,
    onWithdrawal: () => undefined,
  });
  const fetched = issuer.refresh();
  await turn();
  expect(begun).toEqual(["first.test"]);
  release();
  await Promise.all([...webhooks, answer, fetched]);
  expect(begun).toEqual(["first.test", "login.test", "issuer.test", "second.test"]);
  expect(issuer.keys).toHaveLength(1);
});
