//! `status`: shows the state of clusters, once or at every change.

pub(super) mod backups;
pub(super) mod fleet;
mod render;
mod show;
mod summary;
mod watch;

use self::render::Related;
pub(crate) use self::show::Arguments;
use self::show::Output;
pub(crate) use self::summary::{verdict, worst};
use crate::clusters::{get, list, none, understand};
use crate::exit::Exit;
use crate::terminal;

/// Shows the clusters, and returns the exit code of the worst one.
pub(crate) async fn execute(arguments: Arguments) -> anyhow::Result<Exit> {
    let host = arguments.connection.open().await?;
    if arguments.watch {
        return watch::execute(&host, &arguments).await;
    }
    let Some(name) = &arguments.name else {
        let objects = list(&host, arguments.scope(&host)).await?;
        if objects.is_empty() && arguments.output == Output::Table {
            terminal::print_error(&none(&host, arguments.all_namespaces).await);
            return Ok(Exit::Done);
        }
        let related = match objects.as_slice() {
            [only] if !arguments.all_namespaces => arguments.related(&host, &understand(only)?).await,
            _ => Related::default(),
        };
        return arguments.show_all(&objects, &related);
    };
    let object = get(&host, name).await?;
    arguments.show(&object, &arguments.related(&host, &understand(&object)?).await)
}
