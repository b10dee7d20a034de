/** Tests logins that an outside service checks: either a host program's `authenticate` function, or the server at `--login-url`. */
import { describe, expect, it } from "vitest";
import { freePort } from "../../../load/lib/support.ts";
import type { Authenticate } from "../../../src/services/security/login-question.ts";
import {
  asLocalAdministrator,
  clientAt,
  edgeOf,
  post,
  secretFile,
  started,
  streamAt,
  subscribed,
} from "../edges/stage.ts";
import { root } from "../tls/certificates.ts";
import { mqttAt } from "../tls/support.ts";
import {
  ANA,
  answerTo,
  BAD_LOGIN,
  basic,
  connack,
  dismissal,
  GRANTS,
  type Handler,
  mock,
  NOT_AUTHORIZED,
  PASSWORD,
  problemsOf,
  send,
  UNAVAILABLE,
  usual,
  withFunction,
} from "./login-stage.ts";

describe("an authenticate function", () => {
  it("turns authentication on, and the permissions that it returns apply to every protocol", async () => {
    const { node, asked } = await withFunction({ allowAnonymous: true });
    expect([await connack(node, {}), (await post(node, "home/ana/a", "x")).status]).toEqual([
      NOT_AUTHORIZED,
      401,
    ]);
    expect(asked).toEqual([]);
    expect(await connack(node, { username: "ana", password: "wrong" })).toBe(BAD_LOGIN);

    const plain = await subscribed(await clientAt(node, { ...ANA, clientId: "c" }), "#");
    expect(asked.at(-1)).toEqual({
      protocol: "mqtt",
      user: "ana",
      password: PASSWORD,
      token: "",
      clientId: "c",
      address: "127.0.0.1",
    });
    const socket = await subscribed(await mqttAt(`ws://${node.node.http}/mqtt`, ANA), "#");
    const login = await send(node, "POST /login", { user: "ana", password: PASSWORD }, {});
    expect(await login.json()).toMatchObject({
      user: "ana",
      groups: ["@family"],
      admin: false,
      read: ["home/ana/#"],
    });
    const cookie = { cookie: login.headers.get("set-cookie")!.split(";")[0]! };
    const stream = await streamAt(node, "topic=home/ana/a", { ...cookie });
    const made = await send(node, "POST /tickets", { topics: ["home/ana/a"] }, cookie);
    const ticket = await fetch(new URL(((await made.json()) as { url: string }).url, node.url));
    expect(ticket.status).toBe(200);
    await ticket.body?.cancel();

    const bearer = { authorization: "Bearer key-of-rui" };
    for (const [headers, own, other] of [
      [bearer, "rui", "ana"],
      [basic("ana"), "ana", "rui"],
      [cookie, "ana", "rui"],
    ] as const) {
      expect((await post(node, `home/${other}/a`, "foreign", headers)).status).toBe(403);
      expect((await post(node, `home/${own}/a`, own, headers)).ok).toBe(true);
    }
    await stream.count(2);
    await expect
      .poll(() => [plain, socket])
      .toEqual([
        ["ana", "ana"],
        ["ana", "ana"],
      ]);
    await send(node, "POST /logout", undefined, cookie);
    expect((await post(node, "home/ana/a", "x", cookie)).status).toBe(401);
  });

  it("is called once per protocol, not once per message", async () => {
    const { node, asked } = await withFunction();
    const client = await clientAt(node, ANA);
    for (let nth = 0; nth < 20; nth += 1) {
      await client.publishAsync("home/ana/a", "x", { qos: 1 });
      expect((await post(node, "home/ana/a", "x", { ...basic("ana") })).ok).toBe(true);
    }
    expect(asked.map(({ protocol }) => protocol)).toEqual(["mqtt", "http"]);
  });

  it("receives unusual credentials, such as a password that is not UTF-8 or has no user name", async () => {
    const { node, asked } = await withFunction();
    await connack(node, { username: "ana", password: Buffer.from([0x61, 0xff]) });
    expect(asked[0]).toMatchObject({ password: "a\ufffd", passwordBase64: "Yf8=" });
    expect(await connack(node, { username: "", password: PASSWORD })).toBe(0);
    expect(await connack(node, { username: "key-of-rui" })).toBe(0);
    expect(asked.at(-1)).toMatchObject({ user: "", password: "", token: "key-of-rui" });
  });

  it("is not asked about local users or the node's own secrets, and cannot make a user an administrator", async () => {
    const { node, asked } = await withFunction({}, ({ password }) => ({
      user: password,
      groups: ["@admins"],
    }));
    const added = await send(node, "POST /access/users", { name: "bo", password: "local password" });
    expect(await added.json()).toMatchObject({ groups: [] });
    await send(node, "POST /access/users", { name: "boss", password: null, groups: ["@admins"] });
    expect(await connack(node, { username: "bo", password: "local password" })).toBe(0);
    expect(await connack(node, { username: "bo", password: "other" })).toBe(BAD_LOGIN);
    const outdated = `${asLocalAdministrator(node)["authorization"]}x`;
    for (const authorization of [outdated, "Bearer jgt1_x"])
      expect((await send(node, "GET /login", undefined, { authorization })).status).toBe(401);
    expect(asked).toEqual([]);
    expect(await connack(node, { username: "x", password: "bo" })).toBe(BAD_LOGIN);
    expect((await send(node, "GET /access", undefined, basic("x", "boss"))).status).toBe(403);
  });

  it("accepts clients only until their credentials expire or the user is blocked", async () => {
    const { node } = await withFunction({}, ({ user }) => ({
      user,
      grants: GRANTS,
      expiresIn: user === "brief" ? 3 : 3_600,
    }));
    const [expired, blocked] = [
      dismissal(await clientAt(node, { ...ANA, username: "brief" })),
      dismissal(await clientAt(node, ANA)),
    ];
    const stream = await streamAt(node, "topic=home/ana/a", basic("ana"));
    await send(node, "PATCH /access/users?name=ana", { blocked: true });
    expect(await blocked).toBe(NOT_AUTHORIZED);
    await stream.ended();
    expect((await post(node, "home/ana/a", "x", basic("ana"))).status).toBe(401);
    await send(node, "PATCH /access/users?name=ana", { blocked: false });
    expect((await post(node, "home/ana/a", "x", basic("ana"))).ok).toBe(true);
    expect(await expired).toBeGreaterThanOrEqual(0x80);
  });

  it("is asked again after its cached result expires, so a user that it now rejects loses access", async () => {
    let answer: ReturnType<Authenticate> = {
      user: "ana",
      grants: [
        { right: "read", filter: "#" },
        { right: "write", filter: "#" },
      ],
    };
    const { node } = await withFunction({ loginCacheMs: 0 }, () => answer);
    const kept = { ...ANA, clientId: "kept", clean: false, properties: { sessionExpiryInterval: 600 } };
    const first = await clientAt(node, kept);
    await subscribed(first, "#");
    await first.endAsync();
    for (const topic of ["secret", "home/ana/a"]) await post(node, `${topic}&qos=1`, topic, basic("ana"));
    answer = null;
    await expect.poll(async () => (await post(node, "busy", "x", basic("ana"))).status).toBe(401);
    expect(await connack(node, kept)).toBe(BAD_LOGIN);
    answer = { user: "ana", grants: GRANTS };
    const got: string[] = [];
    const customHandleAcks = (topic: string, _: unknown, __: unknown, done: (code: number) => void) => {
      got.push(topic);
      done(0);
    };
    await expect.poll(() => connack(node, { ...kept, customHandleAcks })).toBe(0);
    await expect.poll(() => got).toEqual(["home/ana/a"]);
  });

  it("that returns too many permissions to fit in a cookie makes POST /login fail, but stream tickets still work", async () => {
    const grants = Array.from(
      { length: 200 },
      (_, nth) => ({ right: "read", filter: `${nth}/${"x".repeat(40)}` }) as const,
    );
    const { node } = await withFunction({}, () => ({ user: "ana", grants }));
    expect(await (await send(node, "POST /login", undefined, basic("ana"))).text()).toContain(
      "wildcards or groups",
    );
    expect((await send(node, "POST /tickets", { topics: ["7/#"] }, basic("ana"))).status).toBe(201);
  });

  it("also authenticates the clients of the node's workers, which share one cache", async () => {
    const { node, asked } = await withFunction({ workers: 2 }, (question) =>
      question.user === "bad" ? JSON.parse("") : answerTo(question),
    );
    for (let nth = 0; nth < 4; nth += 1) expect(await connack(node, { ...ANA, clientId: "c" })).toBe(0);
    expect(asked).toHaveLength(1);
    await expect
      .poll(() => node.lines.some(({ msg, worker }) => msg === "client connected" && worker))
      .toBe(true);
    expect([await connack(node, {}), await connack(node, { ...ANA, password: "no" })]).toEqual([
      NOT_AUTHORIZED,
      BAD_LOGIN,
    ]);
    expect(await connack(node, { ...ANA, username: "bad" })).toBe(UNAVAILABLE);
    expect((await post(node, "home/ana/a", "x", basic("ana"))).ok).toBe(true);
    await expect.poll(() => problemsOf(node)).toHaveLength(1);
    expect(await (await send(node, "GET /metrics")).text()).toContain(
      'login_questions_total{outcome="accepted"} 2',
    );
  });

  it("cannot be combined with --login-url", async () => {
    await expect(withFunction({ loginUrl: (await mock()).url })).rejects.toMatchObject({
      name: "ConfigError",
    });
  });
});

describe("--login-url", () => {
  it("while the login service fails, new clients are refused and connected clients continue", async () => {
    const service = await mock();
    const node = await started({ loginUrl: service.url, loginTimeoutMs: 1_500 });
    const client = await clientAt(node, ANA);
    const failures: [string, Handler][] = [
      ["within 1500 ms", () => undefined],
      ["within 1500 ms", (_, response) => response.write('{"user":')],
      ["status 500", (question, response) => response.writeHead(500).end(JSON.stringify(question))],
      ["status 404", (_, response) => response.writeHead(404).end()],
      ["redirects", (_, response) => response.writeHead(307, { location: "/elsewhere" }).end()],
      ["ECONNRESET", (_, response) => response.destroy()],
      ["not JSON", ({ password }, response) => response.end(`<html>${password}`)],
      ["not JSON", (_, response) => response.writeHead(204).end()],
      ["must be an object with only", (question, response) => response.end(JSON.stringify(question))],
      ["more than 65536 bytes", (_, response) => response.end(`{"user":"rui"}${" ".repeat(1e6)}`)],
    ];
    for (const [reason, handle] of failures) {
      service.handle = handle;
      const refusals = Promise.all([
        connack(node, { ...ANA, username: "rui" }),
        // MQTT 3.1.1 gets no CONNACK, because many such clients stop reconnecting after a refusal.
        clientAt(node, { ...ANA, username: "rui", protocolVersion: 4 }).then(
          () => "in",
          ({ code }) => code ?? "closed",
        ),
        post(node, "home/rui/a", "x", basic("rui")).then(({ status, headers }) => [
          status,
          headers.get("retry-after"),
        ]),
      ]);
      await client.publishAsync("home/ana/a", "x", { qos: 1 });
      expect(await refusals, reason).toEqual([UNAVAILABLE, "closed", [503, "5"]]);
      await expect
        .poll(() => problemsOf(node))
        .toMatchObject([{ severity: "critical", cause: expect.stringContaining(reason) }]);
    }
    expect(new Set(service.paths)).toEqual(new Set(["/login"]));
    service.handle = usual;
    expect(await connack(node, { ...ANA, username: "rui" })).toBe(0);
    const metrics = await (await send(node, "GET /metrics")).text();
    expect(metrics).toContain('jangada_login_questions_total{outcome="timeout"} 6');
    expect(JSON.stringify([node.lines, metrics, await problemsOf(node)])).not.toContain(PASSWORD);
  });

  it("the node starts while the service is down, and does not log the URL's query", async () => {
    const node = await started({ loginUrl: `http://localhost:${await freePort()}/?key=hidden` });
    expect(await connack(node, ANA)).toBe(UNAVAILABLE);
    await expect
      .poll(() => problemsOf(node))
      .toMatchObject([{ cause: expect.stringContaining("ECONNREFUSED") }]);
    expect(JSON.stringify(node.lines)).not.toContain("hidden");
  });

  it("a login request is retried when the service closes a keep-alive connection", async () => {
    const used = new WeakSet();
    const service = await mock((question, response, request) => {
      if (used.has(request.socket)) return response.destroy();
      used.add(request.socket);
      if (question.user === "401") return response.writeHead(401).end();
      return question.user === "null" ? response.end("null") : usual(question, response, request);
    });
    const node = await started({ loginUrl: service.url });
    const codes = [];
    for (const username of ["a", "b", "401", "null"]) codes.push(await connack(node, { ...ANA, username }));
    expect(codes).toEqual([0, 0, BAD_LOGIN, BAD_LOGIN]);
  });

  it("the node authenticates to the service with a secret, over https with a private CA", async () => {
    const guarded: Handler = (question, response, request) =>
      request.headers.authorization === "Bearer s3cret"
        ? usual(question, response, request)
        : response.writeHead(401).end();
    const { url: loginUrl } = await mock(guarded, true);
    const right = { loginUrl, loginCa: secretFile(root.cert), loginSecretFile: secretFile("s3cret\r\n") };
    expect(await connack(await started(right), ANA)).toBe(0);
    for (const [wrong, reason] of [
      [{ loginCa: null }, "--login-ca"],
      [{ loginSecretFile: secretFile("other") }, "--login-secret-file"],
    ] as const) {
      const node = await started({ ...right, ...wrong });
      expect(await connack(node, ANA)).toBe(UNAVAILABLE);
      await expect.poll(() => problemsOf(node)).toMatchObject([{ cause: expect.stringContaining(reason) }]);
    }
    await expect(started({ ...right, loginCa: secretFile("text") })).rejects.toThrow(
      /--login-ca: it has no certificate/,
    );
    await expect(started({ ...right, loginSecretFile: secretFile("a\nb") })).rejects.toThrow(/one word/);
  });

  it("setting the flag on an edge turns authentication on for its member too", async () => {
    const [{ url: loginUrl }, clusterSecretFile] = [await mock(), secretFile()];
    const member = await started({ clusterSecretFile });
    await expect(edgeOf([member], { loginUrl })).rejects.toThrow(/--cluster-secret-file/);
    const edge = await edgeOf([member], { loginUrl, clusterSecretFile });
    const got = await subscribed(await clientAt(edge, ANA), "#");
    expect([await connack(member, {}), await connack(member, ANA)]).toEqual([NOT_AUTHORIZED, BAD_LOGIN]);
    const login = await send(edge, "POST /login", undefined, basic("ana"));
    await post(member, "home/ana/a", "x", { cookie: login.headers.get("set-cookie")!.split(";")[0] });
    await expect.poll(() => got).toEqual(["x"]);
    expect((await send(edge, "GET /access", undefined, basic("ana"))).status).toBe(403);
  });
});
