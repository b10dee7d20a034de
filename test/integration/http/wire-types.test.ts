import { expect, it } from "vitest";
import { TYPES_START, WIRE_COMMAND, WIRE_FILE, wireHead, wireSchemas } from "../../support/wire-types.ts";
import { readText } from "../../tidy/source.ts";

it(`${WIRE_FILE} was generated from the current schemas`, async () => {
  const text = readText(WIRE_FILE);
  const start = text.indexOf(TYPES_START);
  expect(text.slice(0, start), `run: ${WIRE_COMMAND}`).toBe(wireHead(await wireSchemas(), text.slice(start)));
});
