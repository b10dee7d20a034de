/** The rows for users, permissions and logins. The first of them turns authentication on. */
import { type Argon2Algorithm, argon2, randomBytes } from "node:crypto";
import { promisify } from "node:util";
import { SignJWT } from "jose";
import type * as Wire from "../../../../clients/js/src/wire.ts";
import { type Account, Administrator, loginHeader } from "../../../lib/accounts.ts";
import type { Context } from "../context.ts";
import type { Feature, Setup, Size } from "../feature.ts";

const USERS: Size = [200, "users"];
const GRANTS: Size = [100, "grants of the user"];
const PAGE = 100;
const ISSUER_SECRET = randomBytes(32);

/** The users of each node, which have generated passwords. */
const usersOf = new WeakMap<Context["host"], Account[]>();

async function addUser(c: Context, name = c.id(), chosen?: string): Promise<Account> {
  const { password } = await c.ask<Wire.AddedUser>("POST", "/access/users", { name, password: chosen });
  return { name, password: chosen ?? password ?? "" };
}

const grant = (c: Context, to: string, filter: string) =>
  c.ask<Wire.Granted>("POST", "/access/grants", { to, rights: ["read", "write"], filter });

/** Adds the administrator, and users with a grant each, unless an earlier feature has. */
async function addUsers(c: Context): Promise<void> {
  if (usersOf.has(c.host)) return;
  const users: Account[] = [];
  usersOf.set(c.host, users);
  c.host.admin = (await Administrator.first(c.host.address("http"))).account;
  await c.times(async (nth) => {
    users[nth] = await addUser(c, `user-${nth}`);
    await grant(c, `user-${nth}`, `home/${nth}/#`);
  }, USERS[0] * c.host.scale);
}

const anyUser = (c: Context): Account => c.pick(usersOf.get(c.host) ?? []);

async function connectAs(c: Context, { name, password }: Account): Promise<boolean> {
  const { client } = await c.mqtt({ username: name, password });
  const { connected } = client;
  await client.endAsync();
  return connected;
}

const isKnownAs = async (c: Context, name: string, headers: Record<string, string>): Promise<boolean> =>
  (await c.ask<Wire.Identity>("GET", "/login", undefined, headers)).user === name;

/** Measures the first login of a new user with a chosen password. */
const firstLogin =
  (logIn: (c: Context, account: Account) => Promise<boolean>): Setup =>
  (c) => {
    let account: Account;
    return {
      async before() {
        account = await addUser(c, c.id(), `chosen ${c.id()}`);
      },
      run: () => logIn(c, account),
    };
  };

/** Verifies a hash that the node has stored, with `crypto.argon2`. */
async function ownArgon2(c: Context): Promise<() => Promise<boolean>> {
  const { name, password } = await addUser(c, c.id(), `chosen ${c.id()}`);
  const { users } = await c.ask<Wire.AccessDocument>("GET", "/access?withHashes=true");
  const [, algorithm, , costs = "", salt = "", digest = ""] =
    `${users.find((user) => user.name === name)?.passwordHash}`.split("$");
  const [memory = 0, passes = 0, parallelism = 0] = costs
    .split(",")
    .map((cost) => Number(cost.slice("m=".length)));
  const [nonce, tag] = [Buffer.from(salt, "base64"), Buffer.from(digest, "base64")];
  const parameters = { message: password, nonce, memory, passes, parallelism, tagLength: tag.length };
  const hash = promisify(argon2);
  return async () => tag.equals(await hash(algorithm as Argon2Algorithm, parameters));
}

async function addIssuer(c: Context): Promise<void> {
  await addUsers(c);
  const keys = [{ kty: "oct", k: ISSUER_SECRET.toString("base64url") }];
  c.atFeatureEnd(() => c.ask("DELETE", "/access/issuers?name=shop"));
  await c.ask("PUT", "/access/issuers?name=shop", { audience: "jangada", algorithms: ["HS256"], keys });
  await c.times(() => c.ask("POST", "/access/revocations", { issuer: "shop", id: c.id() }));
}

/** Measures a login with a token that the node has not seen. */
const withNewToken =
  (logIn: (c: Context, account: Account) => Promise<boolean>): Setup =>
  (c) =>
  async () => {
    const name = c.id();
    const token = new SignJWT({ iss: "shop", aud: "jangada", sub: name, jti: name })
      .setIssuedAt()
      .setExpirationTime("1h");
    return logIn(c, { name, password: await token.setProtectedHeader({ alg: "HS256" }).sign(ISSUER_SECRET) });
  };

/** Adds a user with as many grants as the size says, and a tenth as many deny rules. */
async function addGrants(c: Context): Promise<Account> {
  const account = await addUser(c);
  await c.times((nth) => grant(c, account.name, `${c.name}/${nth}/#`));
  const deny = (nth: number) => ({ to: account.name, rights: ["write"], filter: `${c.name}/${nth}/secret` });
  await c.times((nth) => c.ask("POST", "/access/deny", deny(nth)), c.size / 10);
  return account;
}

const features: readonly Feature[] = [
  {
    name: "first-login",
    of: "access",
    work: "the first login with a chosen password",
    size: USERS,
    mqtt: firstLogin(connectAs),
    http: firstLogin((c, account) => isKnownAs(c, account.name, loginHeader(account))),
    argon2: ownArgon2,
    targets: { mqtt: 1.1 },
  },
  {
    name: "login",
    of: "access",
    work: "log in with a generated password",
    size: USERS,
    mqtt: (c) => () => connectAs(c, anyUser(c)),
    http: (c) => async () => {
      const { name, password } = anyUser(c);
      return (await c.ask<Wire.Identity>("POST", "/login", { user: name, password })).user === name;
    },
    js: (c) => async () => (await c.js.whoAmI()).admin,
  },
  {
    name: "token",
    of: "access",
    work: "log in with a new token",
    size: [200, "revocations"],
    prepare: addIssuer,
    mqtt: withNewToken(connectAs),
    http: withNewToken((c, { name, password }) =>
      isKnownAs(c, name, { authorization: `Bearer ${password}` }),
    ),
    js: withNewToken(async (c, { name, password }) => (await c.js.as(password).whoAmI()).user === name),
  },
  {
    name: "ticket",
    of: "access",
    work: "create a ticket",
    size: USERS,
    http: (c) => async () =>
      (await c.ask<Wire.Ticket>("POST", "/tickets", { topics: [c.topic] })).url.includes("ticket="),
    js: (c) => async () => (await c.js.createTicket(c.topic)).url.includes("ticket="),
    cli: (c) => c.command(`ticket ${c.topic}`, /ticket=/),
  },
  {
    name: "permitted",
    of: "access",
    work: "publish with a permission check",
    size: GRANTS,
    async mqtt(c) {
      const { name, password } = await addGrants(c);
      const { client } = await c.mqtt({ username: name, password });
      return async () =>
        Boolean(await client.publishAsync(`${c.name}/${c.below(10)}/lamp`, c.reading(), { qos: 1 }));
    },
    async http(c) {
      const login = loginHeader(await addGrants(c));
      return async () =>
        "id" in
        (await c.ask<Wire.Published>(
          "POST",
          `/topic/messages?topic=${c.name}/${c.below(10)}/lamp`,
          c.reading(),
          login,
        ));
    },
  },
  {
    name: "grant",
    of: "access",
    work: "add and revoke a grant",
    size: GRANTS,
    async http(c) {
      const { name } = await addGrants(c);
      return async () => {
        const { grants } = await grant(c, name, c.topic);
        await c.ask("DELETE", `/access/grants?to=${name}&rights=read,write&filter=${c.topic}`);
        return grants.length > 0;
      };
    },
    async js(c) {
      const { name } = await addGrants(c);
      return async () => {
        const { grants } = await c.js.grants.add(name, "read", c.topic);
        await c.js.grants.delete(name, "read", c.topic);
        return grants.length > 0;
      };
    },
  },
  {
    name: "deny",
    of: "access",
    work: "add and remove a deny rule for all users",
    size: USERS,
    js: (c) => async () => {
      const { deny } = await c.js.denyRules.add("@users", "write", c.topic);
      await c.js.denyRules.delete("@users", "write", c.topic);
      return deny.length === 1;
    },
  },
  {
    name: "why",
    of: "access",
    work: "explain a permission",
    size: USERS,
    http: (c) =>
      c.get<Wire.GrantReason>(
        "/access/why?user=user-7&right=read&topic=home/7/lamp",
        ({ allowed }) => allowed,
      ),
    js: (c) => async () => (await c.js.grants.why("user-7", "read", "home/7/lamp")).allowed,
    cli: (c) => c.command("access why user-7 read home/7/lamp", /home\/7\/#/),
  },
  {
    name: "user",
    of: "access",
    work: "add and remove a user",
    size: USERS,
    http: (c) => async () => {
      const { name, password } = await addUser(c);
      await c.ask("DELETE", `/access/users?name=${name}`);
      return password !== "";
    },
    js: (c) => async () => {
      const { name, hasPassword } = await c.js.users.create(c.id());
      await c.js.users.delete(name);
      return hasPassword;
    },
    cli: (c) => async () => {
      const name = c.id();
      const password = await c.cli(`user add ${name}`);
      await c.cli(`user rm ${name}`);
      return password.trim() !== "";
    },
  },
  {
    name: "user-list",
    of: "access",
    work: "list the first 100 users",
    size: USERS,
    http: (c) => c.get<Wire.UserPage>(`/access/users?limit=${PAGE}`, ({ users }) => users.length === PAGE),
  },
  {
    name: "access-export",
    of: "access",
    work: "export all users and rules",
    size: USERS,
    grows: true,
    http: (c) => c.get<Wire.AccessDocument>("/access", ({ users }) => users.length > c.size),
    js: (c) => async () => (await c.js.access.export()).users.length > c.size,
    cli: (c) => c.command("access export", new RegExp(`user-${c.size - 1}`)),
  },
  {
    name: "access-apply",
    of: "access",
    work: "apply an unchanged export",
    size: USERS,
    grows: true,
    async http(c) {
      const document = await c.ask<Wire.AccessDocument>("GET", "/access");
      return async () => (await c.ask<Wire.AccessChanges>("PUT", "/access", document)).changes.length === 0;
    },
  },
];

export const access: readonly Feature[] = features.map((feature) => ({ prepare: addUsers, ...feature }));
