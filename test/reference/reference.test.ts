/** Checks that docs/reference is up to date. With `-u`, it regenerates the marked parts; the rest is edited by hand. */
import { expect, it } from "vitest";
import { readText } from "../tidy/source.ts";
import { client } from "./client.ts";
import { commands, configuration } from "./commands.ts";
import { errors } from "./errors.ts";
import { limits } from "./limits.ts";
import { prose } from "./markdown.ts";
import { metrics } from "./metrics.ts";
import { routes } from "./routes.ts";

const PAGES = { routes, commands, configuration, errors, metrics, limits, client };
const GENERATED = /^(<!-- generated: .* -->)$[\s\S]*?^(<!-- end -->)$/gm;

it.each(Object.entries(PAGES))(
  "docs/reference/%s.md is current (vitest run -u writes it)",
  async (name, generate) => {
    const path = `docs/reference/${name}.md`;
    const parts = [await generate()].flat();
    expect(readText(path).match(GENERATED)).toHaveLength(parts.length);
    const page = readText(path).replace(GENERATED, (_, begin, end) =>
      [begin, parts.shift(), end].join("\n\n"),
    );
    const headings: string[] = page.toLowerCase().match(/(?<=^#+ ).*/gm) ?? [];
    expect(
      headings.filter((heading, at) => headings.indexOf(heading) < at),
      "links to these are ambiguous",
    ).toEqual([]);
    await expect(page).toMatchFileSnapshot(`../../${path}`);
  },
);

it("characters in the product's text that look like markup are escaped", () => {
  expect(prose("<b> *** [x] _a a_b {{ c }} `<*>` --to")).toBe(
    "\\<b> \\*\\*\\* \\[x] \\_a a_b {<!---->{ c }} `<*>` `--to`",
  );
});
