/** Checks that a running node hashes and verifies a chosen password. */
import { expect } from "vitest";
import { loginHeader, post } from "../../load/lib/accounts.ts";
import type { Address } from "../../load/lib/server.ts";

export const ADMIN = { name: "admin", password: "pão de açúcar" };

/** Adds the first user of a node, which turns authentication on. */
export async function addChosenPassword(http: Address): Promise<void> {
  await post(http, "/access/users", ADMIN);
}

/** Expects that the user of `addChosenPassword` logs in with its password, and with no other. */
export async function expectChosenPassword({ host, port }: Address): Promise<void> {
  const statusWith = async (password: string): Promise<number> =>
    (await fetch(`http://${host}:${port}/access/users`, { headers: loginHeader({ ...ADMIN, password }) }))
      .status;
  expect([await statusWith("wrong"), await statusWith(ADMIN.password)]).toEqual([401, 200]);
}
