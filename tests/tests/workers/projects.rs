//! Deploys from Wrangler's configuration.
