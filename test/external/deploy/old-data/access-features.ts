/** The stored features of access control. */
import { SignJWT } from "jose";
import { expect } from "vitest";
import type { Account } from "../../../../load/lib/accounts.ts";
import { basic } from "../../../../load/lib/accounts.ts";
import { type Site, SLOWLY, type StoredFeature } from "./site.ts";

const KEY = Buffer.alloc(32, "the key of every issuer");

/** Adds a user who may write the topics under its name, through a group. */
async function addWriter(site: Site, name: string, password?: string): Promise<Account> {
  const added = await site.json("POST", "/access/users", { name, password, groups: [`@${name}`] });
  await site.json("POST", "/access/grants", { to: `@${name}`, rights: ["write"], filter: `${name}/#` });
  return { name, password: password ?? added.password };
}

/** Adds an issuer without a user prefix. From cluster version 12 on, several of those must say that they share users. */
function addIssuer(site: Site, name: string, version: number, more: object): Promise<unknown> {
  const keys = [{ kty: "oct", k: KEY.toString("base64url") }];
  const sharing = version >= 12 && { sharedUsers: true };
  const settings = { audience: "jangada", algorithms: ["HS256"], keys, ...sharing, ...more };
  return site.json("PUT", `/access/issuers?name=${name}`, settings);
}

/** Returns the header with a token of an issuer. */
async function bearer(issuer: string, claims: object): Promise<{ authorization: string }> {
  const token = new SignJWT({ iss: issuer, aud: "jangada", sub: `${issuer}-user`, ...claims });
  const signed = await token.setProtectedHeader({ alg: "HS256" }).setExpirationTime("1h").sign(KEY);
  return { authorization: `Bearer ${signed}` };
}

async function logIn(site: Site, account: Account): Promise<{ cookie: string }> {
  const login = await fetch(`${site.url}/login`, {
    method: "POST",
    headers: { authorization: basic(account) },
  });
  return { cookie: login.headers.get("set-cookie")?.split(";")[0] ?? "" };
}

export const ACCESS_FEATURES: readonly StoredFeature[] = [
  {
    name: "a user with a chosen password, a group, a grant and limits",
    of: "access",
    since: 5,
    async write(site, id) {
      const user = await addWriter(site, id, "correct horse battery");
      await site.json("PATCH", `/access/limits?to=${id}`, { connections: 7 });
      return async (site) => {
        expect(await site.as(user).tryPublish(`${id}/a`)).toBe(201);
        expect(await site.as(user).tryPublish("other")).toBe(403);
        expect(await site.as({ ...user, password: "wrong" }).tryPublish(`${id}/a`)).toBe(401);
        const { limits } = await site.json("GET", "/access/limits");
        expect(limits).toContainEqual(expect.objectContaining({ to: id, connections: 7 }));
      };
    },
  },
  {
    name: "a blocked user and a removed one",
    of: "access",
    since: 5,
    async write(site, id) {
      const users = [await addWriter(site, `${id}-blocked`), await addWriter(site, `${id}-removed`)];
      await site.json("PATCH", `/access/users?name=${id}-blocked`, { blocked: true });
      await site.json("DELETE", `/access/users?name=${id}-removed`);
      return async (site) => {
        for (const user of users) expect(await site.as(user).tryPublish(`${user.name}/a`)).toBe(401);
        const { users: listed } = await site.json("GET", "/access");
        expect(JSON.stringify(listed)).toContain(`"${id}-blocked"`);
      };
    },
  },
  {
    name: "a token issuer",
    of: "access",
    since: 5,
    async write(site, id, version) {
      await addIssuer(site, id, version, { groupsClaim: "groups" });
      await site.json("POST", "/access/grants", { to: `@${id}`, rights: ["write"], filter: id });
      return async (site) => {
        expect(await site.as().tryPublish(id, await bearer(id, { groups: [id] }))).toBe(201);
        expect(await site.as().tryPublish(id, await bearer(id, {}))).toBe(403);
      };
    },
  },
  {
    name: "a login cookie and a logout",
    of: "access",
    since: 6,
    async write(site, id) {
      const user = await addWriter(site, id);
      const [valid, ended] = [await logIn(site, user), await logIn(site, user)];
      expect((await site.as().ask("POST", "/logout", undefined, ended)).status).toBe(204);
      return async (site) => {
        expect(await site.as().tryPublish(`${id}/a`, valid)).toBe(201);
        expect(await site.as().tryPublish(`${id}/a`, ended)).toBe(401);
      };
    },
  },
  {
    name: "a user's pins",
    of: "monitoring",
    since: 8,
    async write(site, id) {
      const user = await addWriter(site, id);
      await site.as(user).json("PUT", "/pins", { pins: ["a", "b"] });
      return async (site) => expect(await site.as(user).json("GET", "/pins")).toEqual({ pins: ["a", "b"] });
    },
  },
  {
    name: "the session of a token that carries grants",
    of: "access",
    since: 10,
    async write(site, id, version) {
      await addIssuer(site, id, version, { grantsClaim: "grants" });
      const { authorization } = await bearer(id, { grants: [{ right: "read", filter: id }] });
      const user = { name: "token", password: authorization.slice("Bearer ".length) };
      const client = await site.as(user).connect(id);
      await client.subscribe(id);
      await client.disconnect();
      await site.publish(id, "queued");
      return async (site) => expect(await (await site.as(user).connect(id)).take(1)).toEqual(["queued"]);
    },
  },
  {
    name: "the schedule of a token",
    of: "access",
    since: 10,
    async write(site, id, version) {
      // From cluster version 12 on, a token can create a schedule only if its issuer allows that.
      await addIssuer(site, id, version, {
        grantsClaim: "grants",
        ...(version >= 12 && { allowDelayed: true }),
      });
      const token = await bearer(id, { grants: [{ right: "write", filter: id }] });
      await site.as().publish(id, "tick", "every=2s&key=k", token);
      return async (site) => {
        await site.publish(id, "checked");
        await expect.poll(async () => (await site.payloads(id)).at(-1), SLOWLY).toBe("tick");
      };
    },
  },
  {
    name: "the shared subscription of a worker that has lost its grant",
    of: "access",
    since: 11,
    async write(site, id) {
      const user = await addWriter(site, id);
      const grant = { to: id, rights: ["read"], filter: id };
      await site.json("POST", "/access/grants", grant);
      const worker = await site.as(user).connect(id);
      await worker.subscribe(`$share/${id}/${id}`);
      await worker.disconnect();
      await site.json("DELETE", `/access/grants?to=${id}&rights=read&filter=${id}`);
      return async (site) => {
        await site.json("POST", "/access/grants", grant);
        const worker = await site.as(user).connect(id);
        await site.publish(id, "new");
        expect(await worker.take(1)).toEqual(["new"]);
      };
    },
  },
  {
    name: "a deny rule",
    of: "access",
    since: 11,
    async write(site, id) {
      const user = await addWriter(site, id);
      await site.json("POST", "/access/deny", { to: id, rights: ["write"], filter: `${id}/locks/#` });
      return async (site) => {
        expect(await site.as(user).tryPublish(`${id}/lamp`)).toBe(201);
        expect(await site.as(user).tryPublish(`${id}/locks/door`)).toBe(403);
      };
    },
  },
  {
    name: "a revoked token",
    of: "access",
    since: 11,
    async write(site, id, version) {
      await addIssuer(site, id, version, { grantsClaim: "grants" });
      await site.json("POST", "/access/revocations", { issuer: id, id: "stolen" });
      const grants = [{ right: "write", filter: id }];
      return async (site) => {
        expect(await site.as().tryPublish(id, await bearer(id, { grants, jti: "stolen" }))).toBe(401);
        expect(await site.as().tryPublish(id, await bearer(id, { grants, jti: "other" }))).toBe(201);
      };
    },
  },
  {
    name: "a revoked certificate",
    of: "access",
    since: 12,
    async write(site, id) {
      const certificate = { issuer: `CN=${id}`, serial: "01" };
      await site.json("POST", "/access/revoked-certificates", { certificates: [certificate] });
      return async (site) => {
        const { certificates } = await site.json("GET", "/access/revoked-certificates");
        expect(certificates).toContainEqual(expect.objectContaining(certificate));
      };
    },
  },
];
