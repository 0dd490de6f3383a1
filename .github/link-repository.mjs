// Writes the repository's address into the manifests and READMEs of the Python and Node packages.
//
// The release workflow runs this script in its checkout before it builds the packages. npm needs
// the address for provenance, and a relative link leads nowhere on a registry's page.
import { readFileSync, writeFileSync } from "node:fs";

/**
 * @param {string} path
 * @param {(text: string) => string} change
 */
function rewrite(path, change) {
  writeFileSync(path, change(readFileSync(path, "utf8")));
}

const [repository, revision] = process.argv.slice(2);
if (!URL.canParse(repository ?? "") || !revision) {
  console.error("usage, in the root of a checkout: node .github/link-repository.mjs URL REVISION");
  process.exit(2);
}
const files = `${repository}/blob/${revision}`;
const [documentation, issues] = [`${files}/docs/README.md`, `${repository}/issues`];

for (const path of ["node/README.md", "python/README.md"]) {
  const target = /(?<=\]\()\.\.?\/[^)]+/g;
  rewrite(path, (text) => text.replace(target, (link) => new URL(link, `${files}/${path}`).href));
}

rewrite("node/package.json", (text) => {
  const links = {
    repository: { type: "git", url: `git+${repository}.git`, directory: "node" },
    homepage: documentation,
    bugs: issues,
  };
  return `${JSON.stringify({ ...JSON.parse(text), ...links }, null, 2)}\n`;
});

rewrite("python/pyproject.toml", (text) => {
  const heading = "\n[project.urls]\n";
  const links = { Documentation: documentation, Issues: issues, Source: repository };
  const lines = Object.entries(links).map(([name, url]) => `${name} = ${JSON.stringify(url)}\n`);
  return text.split(heading)[0] + heading + lines.join("");
});
