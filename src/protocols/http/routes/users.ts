/** The /access/users routes, which list, add, update and remove individual users. */
import * as z from "zod";
import type { User } from "../../../base/access/model.js";
import { invalid, JangadaError } from "../../../base/errors.js";
import { generatePassword } from "../../../services/security/passwords.js";
import { describeAccessChange, sortedGroups } from "../access/changes.js";
import { closedFlag, commitAccessChanges } from "../access/commit.js";
import { blockedFlag, groupList, sortedBy } from "../access/document.js";
import type { HttpContext } from "../context.js";
import { pageQuery } from "../request/query.js";
import { type Json, NO_CONTENT, type Route, route, WRITE_ERRORS } from "./route.js";

const chosenPassword = z.string().min(1, "must not be empty").nullish();
const generatedPassword = z
  .string()
  .optional()
  .describe("The password, if it was generated. It is never shown again.");
const userSchema = z
  .object({
    name: z.string(),
    hasPassword: z.boolean(),
    groups: groupList,
    blocked: z.boolean(),
  })
  .meta({ id: "User" });

function userJson({ name, password, groups, blocked }: User): Json<typeof userSchema> {
  return { name, hasPassword: password !== "", groups, blocked };
}

function userNamed({ broker }: HttpContext, name: string): User {
  const user = broker.state.access.user(name);
  if (user === undefined) throw new JangadaError("user_not_found");
  return user;
}

/**
 * Hashes the chosen password; `null` means no password. If `chosen` is undefined, generates a password and
 * returns it with its hash.
 */
async function hashOf(
  { gate }: HttpContext,
  chosen: string | null | undefined,
): Promise<{ readonly hash: string; readonly password?: string }> {
  if (chosen === undefined) return generatePassword();
  return { hash: chosen === null ? "" : await gate.authenticator.hash(Buffer.from(chosen)) };
}

export const userRoutes: readonly Route[] = [
  route({
    operationId: "listUsers",
    method: "GET",
    path: "/access/users",
    tag: "access",
    summary: "Lists users by name",
    requires: "admin",
    query: {
      prefix: z.string().optional().describe("Lists only users whose names start with this prefix."),
      after: z.string().optional().describe("The `next` value from the previous page."),
      limit: pageQuery.limit,
    },
    response: {
      status: 200,
      description: "A page of users.",
      body: z.object({ users: z.array(userSchema), next: z.string().nullable() }).meta({ id: "UserPage" }),
    },
    errors: ["no_leader"],
    handle({ query: { prefix = "", after = "", limit } }, { broker }) {
      const found = [...broker.state.access.users()].filter(
        ({ name }) => name.startsWith(prefix) && name > after,
      );
      const page = sortedBy(found, ({ name }) => name).slice(0, limit);
      return { users: page.map(userJson), next: found.length > limit ? (page.at(-1)?.name ?? null) : null };
    },
  }),

  route({
    operationId: "addUser",
    method: "POST",
    path: "/access/users",
    tag: "access",
    summary: "Adds a user; the first user joins @admins and turns on authentication for the cluster",
    requires: "admin",
    body: z
      .strictObject({
        name: z.string(),
        password: chosenPassword.describe(
          "The password. If omitted, one is generated. Use null for a user who authenticates with tokens.",
        ),
        groups: groupList.optional(),
      })
      .meta({ id: "NewUser" }),
    response: {
      status: 201,
      description: "The new user.",
      body: z
        .object({
          name: z.string(),
          groups: z.array(z.string()),
          password: generatedPassword,
          closed: closedFlag,
        })
        .meta({ id: "AddedUser" }),
    },
    errors: ["user_exists", ...WRITE_ERRORS],
    async handle({ body: { name, password: chosen, groups: asked = [] }, request }, context) {
      const { hash, password } = await hashOf(context, chosen);
      const change = {
        op: "add-user",
        name,
        password: hash,
        groups: sortedGroups(asked),
        blocked: false,
      } as const;
      const { closed } = await commitAccessChanges(context, request, [change]);
      // Respond with the user's stored groups, not the requested ones, because the cluster's first user is
      // added to @admins automatically.
      const { groups } = userNamed(context, name);
      context.audit.note(request, [describeAccessChange({ ...change, groups })]);
      return { name, groups, password, closed };
    },
  }),

  route({
    operationId: "changeUser",
    method: "PATCH",
    path: "/access/users",
    tag: "access",
    summary: "Changes a user's password or groups, or blocks a user",
    requires: "admin",
    query: { name: z.string().min(1).describe("The user's name.") },
    body: z
      .strictObject({
        password: chosenPassword.describe(
          "The new password. Use null for a user who authenticates only with a token or a certificate.",
        ),
        generatePassword: z
          .boolean()
          .optional()
          .describe("Generates a new password, which is shown only in this response."),
        groups: groupList
          .optional()
          .describe(
            "The complete list of the user's groups, each starting with `@`. Groups do not have to be created first.",
          ),
        blocked: blockedFlag
          .optional()
          .describe(
            "If true, closes the user's connections and rejects further authentication. This also works for users who exist only in tokens.",
          ),
      })
      .meta({ id: "UserChange" }),
    response: {
      status: 200,
      description: "The updated user.",
      body: userSchema
        .extend({ password: generatedPassword, closed: closedFlag })
        .meta({ id: "ChangedUser" }),
    },
    errors: ["user_not_found", ...WRITE_ERRORS],
    async handle({ query: { name }, body, request }, context) {
      const { password, generatePassword = false, groups, blocked } = body;
      if (generatePassword && password !== undefined)
        throw invalid("give either password or generatePassword");
      const secret = generatePassword || password !== undefined ? await hashOf(context, password) : undefined;
      // Throw `user_not_found` for an unknown user, unless the request blocks that user. Users who log in
      // with a token may have no record, so blocking creates one.
      //
      // That exception applies only if authentication is already on (`isClosed`). Creating the first user
      // turns authentication on, which a mistyped name must not do.
      if (blocked !== true || !context.broker.state.access.isClosed) userNamed(context, name);
      const fields = {
        ...(secret === undefined ? {} : { password: secret.hash }),
        ...(groups === undefined ? {} : { groups: sortedGroups(groups) }),
        ...(blocked === undefined ? {} : { blocked }),
      };
      if (Object.keys(fields).length === 0)
        throw invalid("give password, generatePassword, groups or blocked");
      const { closed } = await commitAccessChanges(context, request, [{ op: "set-user", name, ...fields }]);
      return { ...userJson(userNamed(context, name)), password: secret?.password, closed };
    },
  }),

  route({
    operationId: "removeUser",
    method: "DELETE",
    path: "/access/users",
    tag: "access",
    summary: "Removes a user with its grants, limits and sessions",
    requires: "admin",
    query: { name: z.string().min(1).describe("The user's name.") },
    response: NO_CONTENT,
    errors: ["user_not_found", ...WRITE_ERRORS],
    async handle({ query, request }, context) {
      const { name } = userNamed(context, query.name);
      await commitAccessChanges(context, request, [{ op: "remove-user", name }]);
    },
  }),
];
