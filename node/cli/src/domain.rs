//! `orama domain …`: manages the custom domains of namespaces.

use clap::Subcommand;
use orama_proto::api::sites::{DomainInfo, DomainList};
use orama_proto::domain::Domain;

use super::App;
use super::admin::{admin_client, print_confirmation};
use super::error::{CliError, Result};
use super::table::Table;

/// `orama domain …`
#[derive(Debug, Subcommand)]
pub enum DomainCommand {
    /// Point a custom domain at the namespace given by --namespace
    Add {
        /// The host name, such as shop.example
        domain: String,
    },
    /// List all custom domains
    #[command(visible_alias = "ls")]
    List,
    /// Remove a custom domain
    #[command(visible_alias = "rm")]
    Remove {
        /// The host name
        domain: String,
    },
}

fn parse_domain(domain: &str) -> Result<String> {
    let domain = Domain::parse(domain).map_err(|error| CliError::Usage(error.message))?;
    Ok(domain.to_string())
}

pub async fn run(app: &mut App, command: DomainCommand) -> Result<()> {
    let (_, client) = admin_client(app)?;
    match command {
        DomainCommand::Add { domain } => {
            let domain = parse_domain(&domain)?;
            let Some(namespace) = app.global.namespace.clone() else {
                let text = format!(
                    "a namespace is required: `orama domain add {domain} --namespace NAME`"
                );
                return Err(CliError::Usage(text));
            };
            let body = DomainInfo { domain, namespace };
            let response = client.post(&["admin", "domains"], &body).await?;
            print_confirmation(app, &response, "Added.".into())
        }
        DomainCommand::List => {
            let response = client.get(&["admin", "domains"], &[]).await?;
            app.out.response(&response, |out, list: DomainList| {
                let mut table = Table::new(&["DOMAIN", "NAMESPACE"]);
                for DomainInfo { domain, namespace } in list.domains {
                    table.row([domain, namespace]);
                }
                out.table(&table, "No domains.")
            })
        }
        DomainCommand::Remove { domain } => {
            let response = client
                .delete(&["admin", "domains", &parse_domain(&domain)?])
                .await?;
            print_confirmation(app, &response, "Removed.".into())
        }
    }
}
