//! Runtime APIs and bundler settings of Wrangler projects.
