/** The inputs for generating clients/js/src/wire.ts, which has the route types for the client and the dashboard. */
import { createHash } from "node:crypto";
import { startHttpHost } from "./http-host.ts";

export const WIRE_FILE = "clients/js/src/wire.ts";
export const WIRE_COMMAND = "npm run suite snippets -- wire --update";
/** Where the generator's part of the file begins. */
export const TYPES_START = "export interface components";

/** Renames a schema's `description` to `summary`, which editors show as plain text, and removes its `format`. */
function forEditors(_key: string, value: { description?: unknown; format?: unknown } | null): unknown {
  if (typeof value?.description !== "string" && typeof value?.format !== "string") return value;
  const { description, format: _, ...schema } = value;
  return { ...schema, summary: description };
}

/** /openapi.json with only its named schemas. */
export async function wireSchemas(): Promise<string> {
  const host = await startHttpHost();
  try {
    const { openapi, components } = JSON.parse(
      await (await fetch(`${host.url}/openapi.json`)).text(),
      forEditors,
    );
    return JSON.stringify({ openapi, components: { schemas: components.schemas } });
  } finally {
    await host.close();
  }
}

/** Returns the file's header, with a hash that lets a test detect changed schemas or types without running the generator. */
export function wireHead(schemas: string, types: string): string {
  return `/**
 * The named schemas of /openapi.json, by openapi-typescript. \`${WIRE_COMMAND}\` writes this file.
 * Hash of the schemas and these types: ${createHash("sha256").update(schemas).update(types).digest("hex")}
 */
`;
}
