/** Tests listening on both the IPv4 and the IPv6 loopback address, also on a machine that has only one of them. */
import { expect, it } from "vitest";
import { type Listening, listenOnSecondLoopback } from "../../../src/base/runtime/loopback.ts";

/** A fake server whose `listen` fails with this system error code, or succeeds if the code is "". */
function server(code: string): Listening & { readonly asked: unknown[] } {
  let failed: (error: NodeJS.ErrnoException) => void = () => undefined;
  const asked: unknown[] = [];
  return {
    asked,
    once: (_event, listener) => {
      failed = listener;
    },
    removeAllListeners: () => undefined,
    listen: (options, done) => {
      asked.push(options);
      if (code === "") done();
      else failed(Object.assign(new Error(code), { code }));
    },
  };
}

async function second(host: string, address: string, code = "") {
  const listening = server(code);
  const warned: object[] = [];
  const bound = { address, port: 1883 };
  const logger = { warn: (facts: object) => void warned.push(facts) };
  await listenOnSecondLoopback(listening, { host, bound, backlog: 1, logger });
  return { asked: listening.asked, warned };
}

it.each([
  ["127.0.0.1", "127.0.0.1", "::1"],
  ["localhost", "127.0.0.1", "::1"],
  ["LocalHost", "::1", "127.0.0.1"],
])("with host %s bound to %s, the server also listens on %s", async (host, address, other) => {
  expect(await second(host, address)).toEqual({
    asked: [{ host: other, port: 1883, backlog: 1 }],
    warned: [],
  });
});

it.each(["::1", "127.0.0.2", "0.0.0.0", "::", "192.0.2.1"])(
  "with host %s, the server listens on no second loopback address",
  async (host) => {
    expect(await second(host, host)).toEqual({ asked: [], warned: [] });
  },
);

it.each(["EADDRNOTAVAIL", "EAFNOSUPPORT"])("a machine without IPv6 (%s) causes no warning", async (code) => {
  expect((await second("127.0.0.1", "127.0.0.1", code)).warned).toEqual([]);
});

it("a port that is in use on the second loopback address causes a warning", async () => {
  const { warned } = await second("127.0.0.1", "127.0.0.1", "EADDRINUSE");
  expect(warned).toEqual([{ address: "::1", port: 1883, code: "EADDRINUSE" }]);
});
