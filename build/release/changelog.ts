/** Reads and dates the sections of CHANGELOG.md. */

const UNRELEASED = /^## Unreleased$/m;

/** Returns the text of a version's section, or `undefined` if it has none. */
function sectionOf(changelog: string, version: string): string | undefined {
  const section = changelog.split(/^## /m).find((text) => text.startsWith(`${version} (`));
  return section?.slice(section.indexOf("\n")).trim();
}

/** Turns the section "Unreleased" into that of `version`, unless the version has a section already. */
export function withRelease(changelog: string, version: string, date: string): string {
  if (sectionOf(changelog, version) !== undefined) return changelog;
  if (!UNRELEASED.test(changelog))
    throw new Error('describe the changes in CHANGELOG.md, under "## Unreleased"');
  return changelog.replace(UNRELEASED, `## ${version} (${date})`);
}

/**
 * Returns a version's section for a GitHub release. Its links become absolute, by `baseUrl`. Its paragraphs are
 * unwrapped, because GitHub shows each line break of a release's text.
 */
export function releaseNotes(changelog: string, version: string, baseUrl: string): string {
  if (UNRELEASED.test(changelog))
    throw new Error(
      `CHANGELOG.md has changes since ${version}: give them a version with "npm run set-version"`,
    );
  const section = sectionOf(changelog, version);
  if (section === undefined) throw new Error(`CHANGELOG.md has no section for ${version}`);
  return section
    .replace(/(?<=\]\()[^)\s]+(?=\))/g, (link) => new URL(link, `${baseUrl}CHANGELOG.md`).href)
    .replace(/(?<=\S)\n {0,2}(?![\s|#]|- |\d+\. )/g, " ");
}
