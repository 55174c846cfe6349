// semver: compare versions
import semver from "semver";

export default {
  fetch: () =>
    Response.json([
      semver.maxSatisfying(["1.2.3", "1.9.0", "2.0.0"], "^1.2"),
      semver.inc("1.2.3", "prerelease", "beta"),
    ]),
};
