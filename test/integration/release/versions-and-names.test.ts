/** Tests `set-version`, `set-names`, and the reasons for which the release script publishes nothing. */
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { RELEASES } from "../../../load/lib/releases.ts";
import { readText } from "../../tidy/source.ts";
import { git, script, smallCheckout } from "./support.ts";

const { version } = JSON.parse(readText("package.json"));
const NAMES = {
  repository: "Owner/broker",
  server: "@owner/broker",
  client: "@jangada/client",
  image: "registry.example/owner/broker",
  charts: "registry.example/owner/charts",
  site: "https://owner.example/broker/",
};
const setNames = (names: object): string[] => [
  "set-names",
  ...Object.entries(names).map(([key, value]) => `--${key}=${value}`),
];
const read = (checkout: string, file: string): string => readFileSync(join(checkout, file), "utf8");

function withChanges(checkout: string): string {
  writeFileSync(
    join(checkout, "CHANGELOG.md"),
    `## Unreleased\n\nNew.\n\n## ${version} (2020-01-01)\n\nOld.\n`,
  );
  return checkout;
}

describe("set-version", () => {
  it("finds nothing to change for the current version", async () => {
    expect(await script(smallCheckout(), ["set-version", version])).toEqual({ code: 0, text: "" });
  });

  it("sets the packages, the chart, the changelog, and each file name, image and download in the manual", async () => {
    const checkout = withChanges(smallCheckout());
    await script(checkout, setNames(NAMES));
    expect((await script(checkout, ["set-version", "99.10.0"])).code).toBe(0);
    for (const file of ["package.json", "package-lock.json", "clients/js/package.json"]) {
      const expected = readText(file).replace(
        /("name": "(?:jangada|@jangada\/client)",\s+"version": ")[^"]+/g,
        "$199.10.0",
      );
      expect(read(checkout, file)).toBe(expected);
    }
    expect(read(checkout, "packaging/chart/Chart.yaml")).toContain(
      "\nversion: 99.10.0\nappVersion: 99.10.0\n",
    );
    expect(read(checkout, "CHANGELOG.md")).toMatch(/^## 99\.10\.0 \(\d{4}-\d\d-\d\d\)\n\nNew/);
    // In prose, the old version remains as history. Anywhere else it would be part of a name.
    const mentions = git(
      checkout,
      "grep",
      "-hoE",
      `[^ ]*${version.replaceAll(".", "\\.")}[^ ]*`,
      "--",
      "*.md",
      "docs",
    );
    expect(mentions.split("\n").filter((word) => !/^\(?[\d.]+[`,.:;)]*('s)?$/.test(word))).toEqual([]);
    expect(read(checkout, "docs/start/install.md")).toContain("/download/v99.10.0/jangada_99.10.0_amd64.deb");
  });

  it.each([
    [["v2.0.0"], "such as 1.2.3"],
    [["2.0"], "such as 1.2.3"],
    [["1.0.0"], "which is higher"],
    [["99.0.0"], "describe the changes"],
  ])("refuses %s, and changes nothing", async (args, complaint) => {
    const checkout = smallCheckout();
    writeFileSync(join(checkout, "CHANGELOG.md"), "# Changelog\n");
    expect((await script(checkout, ["set-version", ...args])).text).toContain(complaint);
    expect(git(checkout, "diff", "--name-only")).toBe("CHANGELOG.md");
  });
});

describe("set-names", () => {
  it("switches every page that says that nothing is published, and can change one name later", async () => {
    const checkout = smallCheckout();
    expect((await script(checkout, setNames(NAMES))).code).toBe(0);
    expect(() =>
      git(
        checkout,
        "grep",
        "-iE",
        "not (yet )?published to|not on the npm registry|is published to a registry yet",
      ),
    ).toThrow();
    const readme = read(checkout, "README.md");
    expect(readme).toContain("    npx --yes @owner/broker\n");
    expect(readme).toContain("    npm install jangada@npm:@owner/broker\n");
    expect(readme).toContain(" registry.example/owner/broker serve --allow-anonymous\n");
    expect(read(checkout, "clients/js/README.md")).toContain("    npm install @jangada/client\n");
    expect(git(checkout, "diff")).not.toMatch(/^\+.*\{\w+\}/m);

    const { text } = await script(checkout, setNames({ server: "jangada" }));
    expect(text).toBe("packaging/names.json\nREADME.md\ndocs/start/install.md\n");
    expect(read(checkout, "README.md")).toContain("    npm install jangada\n");
    expect(JSON.parse(read(checkout, "packaging/names.json"))).toEqual({ ...NAMES, server: "jangada" });
  });

  it.each([
    [{ image: "owner/broker" }, "image must be"],
    [{ image: "ghcr.io/Owner/broker" }, "in lower case"],
    [{ image: `${NAMES.image}:1` }, "without a tag"],
    [{ repository: "https://github.com/owner/broker" }, "OWNER/NAME"],
    [{ site: "https://owner.example/broker" }, "final slash"],
    [{ client: NAMES.server }, "two npm packages"],
    [{ image: `${NAMES.charts}/jangada` }, "would replace the image"],
    [{ charts: "other.example/charts" }, "in one registry"],
  ])("refuses %o, and changes nothing", async (wrong, complaint) => {
    const checkout = smallCheckout();
    expect(await script(checkout, setNames({ ...NAMES, ...wrong }))).toEqual({
      code: 2,
      text: expect.stringContaining(complaint),
    });
    expect(git(checkout, "status", "--porcelain")).toBe("");
  });
});

it("nothing is published without names, from a fork, without the tag, with uncommitted or unreleased changes, or without the files", async () => {
  const checkout = withChanges(smallCheckout());
  const refusal = async (repository = NAMES.repository): Promise<string> => {
    const { code, text } = await script(checkout, ["release", "--out", checkout, "--publish"], {
      GITHUB_REPOSITORY: repository,
    });
    expect(code).toBe(1);
    return text;
  };
  expect(await refusal()).toContain("there is no packaging/names.json");
  await script(checkout, setNames(NAMES));
  expect(await refusal("fork/broker")).toContain("only Owner/broker publishes");
  expect(await refusal()).toContain(`does not have the tag v${version}`);
  git(checkout, "update-ref", `refs/tags/v${version}`, "HEAD");
  expect(await refusal()).toContain("uncommitted changes");
  git(checkout, "commit", "-qam", "names");
  git(checkout, "update-ref", `refs/tags/v${version}`, "HEAD");
  expect(await refusal()).toContain(`has changes since ${version}`);
  await script(checkout, ["set-version", "99.0.0"]);
  git(checkout, "commit", "-qam", "version");
  git(checkout, "update-ref", "refs/tags/v99.0.0", "HEAD");
  expect(await refusal()).toContain("build these files");
});

it("the page on releases lists those that the campaigns compare with", () => {
  const rows = readText("docs/contributing/releasing.md").matchAll(/^\| ([\d.]+) \| (\w+) \|/gm);
  expect(new Map([...rows].map(([, release, commit]) => [release, commit]))).toEqual(RELEASES);
});

it("every workflow pins its actions to commits", () => {
  const actions = git(".", "grep", "-hoE", "uses: [^.][^ ]+", "--", ".github").split("\n");
  expect(actions.filter((line) => !/@[\da-f]{40}$/.test(line))).toEqual([]);
});
