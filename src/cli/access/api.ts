/** The node's /access routes: requests with checked answers, and the output that the access commands share. */
import * as z from "zod";
import { quoted } from "../../../common/format.js";
import type { AccessGrant } from "../../base/access/model.js";
import { limits } from "../../base/limits/limits.js";
import { toggle } from "../../config/kinds.js";
import { approximateBytes } from "../../config/units.js";
import { ClientFailure } from "../base/failure.js";
import { oneLine, print } from "../base/output.js";
import { address, jsonOf, request } from "../remote/http.js";

export const jsonOption = { kind: toggle(), help: "print lines of JSON, for use in programs" };

const texts = z.array(z.string());
const grants = z.array(z.object({ to: z.string(), right: z.enum(["read", "write"]), filter: z.string() }));
const user = z.looseObject({
  name: z.string(),
  hasPassword: z.boolean(),
  groups: texts,
  blocked: z.boolean(),
});
const closed = z.boolean();
const offer = z.looseObject({ effect: z.string(), to: z.string(), rights: texts, filter: z.string() });
const limitsRow = z.object({ to: z.string() }).catchall(z.number());

/** Loose, so that `--json` passes on the fields of a newer node. */
export const ANSWERS = {
  nothing: z.looseObject({}),
  users: z.object({ users: z.array(user), next: z.string().nullish() }),
  changedUser: z.looseObject({ name: z.string(), groups: texts, password: z.string().optional(), closed }),
  grants: z.looseObject({ grants, warnings: texts.optional() }),
  limitsRow,
  limits: z.object({ limits: z.array(limitsRow) }),
  issuers: z.object({
    issuers: z.array(z.looseObject({ name: z.string(), audience: z.string(), algorithms: texts })),
  }),
  closed: z.looseObject({ closed }),
  delayed: z.object({
    delayed: z.array(z.object({ topic: z.string(), key: z.string(), stopped: z.string().optional() })),
  }),
  why: z.looseObject({ allowed: z.boolean(), reason: z.string(), grants }),
  document: z.record(z.string(), z.array(z.looseObject({}))),
  applied: z.looseObject({ changes: texts, closed, warnings: texts.optional() }),
  imported: z.looseObject({
    users: z.number(),
    grants: z.number(),
    closed,
    differences: z
      .array(z.looseObject({ line: z.number(), detail: z.string(), offers: z.array(offer) }))
      .optional(),
    differenceCount: z.number().optional(),
  }),
};

export type UserRow = z.output<typeof user>;

interface Parts {
  readonly query?: Parameters<typeof address>[2];
  readonly body?: object;
}

/** `route` is as "GET access/users". Throws `ClientFailure`. */
export async function call<Answer>(
  base: URL,
  route: string,
  shape: z.ZodType<Answer>,
  { query, body }: Parts = {},
): Promise<Answer> {
  const [method = "", path = ""] = route.split(" ");
  const content = body && {
    headers: { "content-type": "application/json" },
    body: Buffer.from(JSON.stringify(body)),
  };
  if (content !== undefined && content.body.length > limits.accessDocumentBytesMax)
    throw new ClientFailure(
      "payload_too_large",
      `as JSON the input has ${approximateBytes(content.body.length)}, and a node takes ${approximateBytes(limits.accessDocumentBytesMax)} at once`,
    );
  const text = await request(address(base, path, query), { method, ...content }).catch((failure: unknown) => {
    if (!(failure instanceof ClientFailure && failure.code === "not_found")) throw failure;
    throw new ClientFailure(
      "not_found",
      `the node at ${base.origin} has no /${path}: upgrade it to a release with users, or check --url`,
    );
  });
  const answer = shape.safeParse(jsonOf(text || "{}"));
  if (answer.success) return answer.data;
  throw new ClientFailure("bad_answer", `the answer to ${route} is not that of a Jangada node`);
}

/** In the order of their names, page after page. */
export async function* usersOf(base: URL, prefix?: string): AsyncGenerator<UserRow> {
  let after: string | undefined;
  do {
    const query = { prefix, after, limit: limits.listLimitMax };
    const page = await call(base, "GET access/users", ANSWERS.users, { query });
    yield* page.users;
    after = page.next ?? undefined;
  } while (after !== undefined);
}

export async function findUser(base: URL, name: string): Promise<UserRow | undefined> {
  // A name sorts before all others that begin with it.
  const { users } = await call(base, "GET access/users", ANSWERS.users, {
    query: { prefix: name, limit: 1 },
  });
  return users.find((one) => one.name === name);
}

export async function grantsTo(base: URL, subjects: readonly string[]): Promise<readonly AccessGrant[]> {
  const lists: AccessGrant[][] = [];
  for (const to of subjects)
    lists.push((await call(base, "GET access/grants", ANSWERS.grants, { query: { to } })).grants);
  return lists.flat();
}

/** As the arguments of `jangada grant` and `jangada revoke`. */
export function grantWords({ to, right, filter }: Record<keyof AccessGrant, string>): string {
  return [to, right, filter].map(quoted).join(" ");
}

/** Prints the value with `--json`, else the lines; the cells of a line that is a list are separated by tabs. */
export function report(
  given: { readonly json?: boolean },
  value: object,
  lines: readonly (string | readonly string[])[],
): Promise<void> {
  if (given.json === true) return print(`${JSON.stringify(value)}\n`);
  return print(lines.map((line) => `${[line].flat().map(oneLine).join("\t")}\n`).join(""));
}
