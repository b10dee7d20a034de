/** /access/users: list, add, change, remove. */
import type { FastifyInstance, FastifyRequest } from "fastify";
import type { User } from "../../../access/model.js";
import { JangadaError } from "../../../errors.js";
import { limits } from "../../../limits.js";
import { generatePassword } from "../../../security/passwords.js";
import type { HttpContext } from "../context.js";
import { bodyOf } from "../json-body.js";
import { Query } from "../query.js";
import { newUserBody, userChangeBody } from "./bodies.js";
import { commit, sortedGroups, wordsOf } from "./changes.js";
import { sortedBy } from "./document.js";
import { requires } from "./requirement.js";
import { schemas } from "./schemas.js";

function userJson({ name, password, groups, blocked }: User): object {
  return { name, hasPassword: password !== "", groups, blocked };
}

function userNamed({ broker }: HttpContext, name: string): User {
  const user = broker.access.user(name);
  if (user === undefined) throw new JangadaError("user_not_found");
  return user;
}

/** `password` is there only if it was generated. */
async function hashOf(
  { gate }: HttpContext,
  chosen: string | null | undefined,
): Promise<{ readonly hash: string; readonly password?: string }> {
  if (chosen === undefined) return generatePassword();
  return { hash: chosen === null ? "" : await gate.authenticator.hash(Buffer.from(chosen)) };
}

async function addUser(context: HttpContext, request: FastifyRequest): Promise<object> {
  const { name, password: chosen, groups: asked = [] } = bodyOf(request, newUserBody);
  const { hash, password } = await hashOf(context, chosen);
  const change = {
    op: "add-user",
    name,
    password: hash,
    groups: sortedGroups(asked),
    blocked: false,
  } as const;
  const { closed } = await commit(context, request.raw, [change]);
  // The first user has joined @admins.
  const { groups } = userNamed(context, name);
  context.audit.note(request.raw, [wordsOf({ ...change, groups })]);
  return { name, groups, password, closed };
}

async function changeUser(context: HttpContext, request: FastifyRequest): Promise<object> {
  const name = new Query(request.url).required("name");
  const { password, generatePassword = false, groups, blocked } = bodyOf(request, userChangeBody);
  if (generatePassword && password !== undefined)
    throw new JangadaError("invalid_request", "give either password or generatePassword");
  const secret = generatePassword || password !== undefined ? await hashOf(context, password) : undefined;
  // The users of tokens have no record, and can be blocked all the same. On an open cluster a mistyped name would close it.
  if (blocked !== true || !context.broker.access.isClosed) userNamed(context, name);
  const fields = {
    ...(secret === undefined ? {} : { password: secret.hash }),
    ...(groups === undefined ? {} : { groups: sortedGroups(groups) }),
    ...(blocked === undefined ? {} : { blocked }),
  };
  if (Object.keys(fields).length === 0)
    throw new JangadaError("invalid_request", "give password, generatePassword, groups or blocked");
  const { closed } = await commit(context, request.raw, [{ op: "set-user", name, ...fields }]);
  return { ...userJson(userNamed(context, name)), password: secret?.password, closed };
}

export function addUserRoutes(app: FastifyInstance, context: HttpContext): void {
  app.get("/access/users", requires("admin", schemas.listUsers), async (request) => {
    const query = new Query(request.url);
    const [prefix, after] = [query.one("prefix") ?? "", query.one("after") ?? ""];
    const limit = query.integer("limit", 1, limits.listLimitMax) ?? limits.listLimitDefault;
    const found = [...context.broker.access.users()].filter(
      ({ name }) => name.startsWith(prefix) && name > after,
    );
    const page = sortedBy(found, ({ name }) => name).slice(0, limit);
    return { users: page.map(userJson), next: found.length > limit ? page.at(-1)?.name : null };
  });

  app.post("/access/users", requires("admin", schemas.addUser), (request, reply) => {
    reply.code(201);
    return addUser(context, request);
  });

  app.patch("/access/users", requires("admin", schemas.changeUser), (request) =>
    changeUser(context, request),
  );

  app.delete("/access/users", requires("admin", schemas.removeUser), async (request, reply) => {
    const { name } = userNamed(context, new Query(request.url).required("name"));
    await commit(context, request.raw, [{ op: "remove-user", name }]);
    reply.code(204);
  });
}
