//! Reads the Secrets for a backup, and creates them in a restore. A backup stores each Secret in two forms: as a Kubernetes
//! object, and as the file that a single server reads.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_backup::Secrets;
use anabranch_crds::{DesiredPipe, Pipe, labels};
use anabranch_user_files::Yaml;
use anyhow::Context as _;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt as _;
use kube::api::{ListParams, ObjectMeta, PostParams};
use serde_json::{Map, Value, json};

use super::manifests::unless_present;

const KEY_FILE: &str = "encryption-keys.yaml";
const KEY_ID: &str = "accessKeyId";
/// The entries of an access key or a role that are YAML.
const STRUCTURED: [&str; 2] = ["allow", "serviceAccounts"];

async fn list_keys(api: &kube::Api<Secret>) -> kube::Result<Vec<Secret>> {
    let selector = format!("{} in (true,role)", labels::CREDENTIALS);
    Ok(api
        .list(&ListParams::default().labels(&selector))
        .await?
        .items)
}

/// The access keys, the roles, the Secret `key_file`, and those of the pipes among `manifests`.
pub(super) async fn read(
    client: &kube::Client,
    namespace: &str,
    key_file: Option<&str>,
    manifests: &[Value],
) -> kube::Result<Secrets> {
    let api = kube::Api::<Secret>::namespaced(client.clone(), namespace);
    let keys = list_keys(&api).await?;
    let mut secrets = Secrets {
        credentials: credentials_file(&keys),
        ..Secrets::default()
    };
    let mut objects: BTreeMap<_, _> = keys.into_iter().map(|key| (key.name_any(), key)).collect();
    if let Some(name) = key_file {
        // A point without the keys could not be restored.
        secrets.key_file = texts(&api.get(name).await?).remove(KEY_FILE);
    }

    let pipes: Vec<_> = manifests
        .iter()
        .filter(|manifest| manifest["kind"] == "Pipe")
        .filter_map(|manifest| serde_json::from_value::<Pipe>(manifest.clone()).ok())
        .filter_map(|pipe| DesiredPipe::of(&pipe).ok())
        .collect();
    let names: BTreeSet<_> = pipes.iter().flat_map(DesiredPipe::secret_names).collect();
    for name in names {
        if let Some(secret) = api.get_opt(name).await? {
            secrets.of_pipes.insert(name.to_owned(), texts(&secret));
            objects.insert(name.to_owned(), secret);
        }
    }
    secrets.of_cluster = objects.into_values().map(portable).collect();
    Ok(secrets)
}

/// The text of the key file in the Secret `name`, if it exists.
pub(super) async fn key_file(
    client: &kube::Client,
    namespace: &str,
    name: &str,
) -> kube::Result<Option<String>> {
    let api = kube::Api::<Secret>::namespaced(client.clone(), namespace);
    let secret = api.get_opt(name).await?;
    Ok(secret.map(|secret| texts(&secret).remove(KEY_FILE).unwrap_or_default()))
}

/// The Secret without the metadata that belongs to this cluster.
fn portable(secret: Secret) -> Value {
    let mut kept = secret.labels().clone();
    kept.retain(|key, _| key == labels::CREDENTIALS);
    let metadata = ObjectMeta {
        name: secret.metadata.name.clone(),
        labels: Some(kept),
        ..ObjectMeta::default()
    };
    json!(Secret { metadata, ..secret })
}

/// The entries of `secret` that are UTF-8.
fn texts(secret: &Secret) -> BTreeMap<String, String> {
    let texts =
        secret.data.iter().flatten().filter_map(|(key, value)| {
            Some((key.clone(), String::from_utf8(value.0.clone()).ok()?))
        });
    texts.collect()
}

/// The access keys as the credentials file of a single server. It leaves out roles, and keys whose permissions are
/// invalid.
fn credentials_file(keys: &[Secret]) -> Option<String> {
    let entry = |secret: &Secret| {
        let fields = texts(secret).into_iter().map(|(name, text)| {
            let value = if STRUCTURED.contains(&name.as_str()) {
                Yaml::parse(&text).ok()?
            } else {
                Value::from(text.trim_end_matches('\n'))
            };
            Some((name, value))
        });
        fields
            .collect::<Option<Map<_, _>>>()
            .filter(|fields| fields.contains_key(KEY_ID))
    };
    let entries: Vec<_> = keys.iter().filter_map(entry).collect();
    (!entries.is_empty()).then(|| format!("{:#}\n", json!(entries)))
}

/// The objects for the Secrets of a backup. The backup of a single server has only files, which this converts.
/// `key_file` is the name of the Secret with the keys for encryption at rest.
pub(super) fn to_objects(secrets: &Secrets, key_file: Option<&str>) -> anyhow::Result<Vec<Secret>> {
    let object = |name: &str, entries: BTreeMap<String, String>| {
        let data = entries
            .into_iter()
            .map(|(key, text)| (key, ByteString(text.into_bytes())));
        let mut secret = Secret::default();
        secret.metadata.name = Some(name.to_owned());
        secret.data = Some(data.collect());
        secret
    };
    let mut objects: Vec<Secret> = serde_json::from_value(json!(secrets.of_cluster))?;
    if objects.is_empty() {
        objects.extend(
            secrets
                .of_pipes
                .iter()
                .map(|(name, entries)| object(name, entries.clone())),
        );
        let file = secrets.credentials.as_deref().unwrap_or("[]");
        let entries: Vec<Map<String, Value>> = Yaml::parse(file)
            .ok()
            .context("the access keys of the backup are invalid")?;
        for (number, entry) in entries.into_iter().enumerate() {
            let label = if entry.contains_key(KEY_ID) {
                "true"
            } else {
                "role"
            };
            let text = |value: Value| {
                value
                    .as_str()
                    .map_or_else(|| value.to_string(), str::to_owned)
            };
            let fields = entry
                .into_iter()
                .filter(|(_, value)| !value.is_null())
                .map(|(name, value)| (name, text(value)))
                .collect();
            let mut secret = object(&format!("restored-key-{number}"), fields);
            secret
                .labels_mut()
                .insert(labels::CREDENTIALS.to_owned(), label.to_owned());
            objects.push(secret);
        }
    }

    if let (Some(name), Some(text)) = (key_file, &secrets.key_file) {
        objects.push(object(name, [(KEY_FILE.to_owned(), text.clone())].into()));
    }
    Ok(objects)
}

/// Creates the `secrets` that are missing, and never changes an existing one. An access key whose name is taken gets
/// another name, unless a Secret has its ID already.
pub(super) async fn create(
    client: &kube::Client,
    namespace: &str,
    secrets: Vec<Secret>,
    generation: u32,
) -> kube::Result<()> {
    let api = kube::Api::<Secret>::namespaced(client.clone(), namespace);
    let present = list_keys(&api).await?;
    let id = |secret: &Secret| {
        let id = texts(secret).remove(KEY_ID)?;
        secret
            .labels()
            .contains_key(labels::CREDENTIALS)
            .then(|| id.trim().to_owned())
    };
    for mut secret in secrets {
        if let Some(own) = id(&secret) {
            if present.iter().filter_map(id).any(|other| other == own) {
                continue;
            }
            let name = secret.name_any();
            if present.iter().any(|other| other.name_any() == name) {
                secret.metadata.name = Some(format!("{name}-restored-{generation}"));
            }
        }
        unless_present(api.create(&PostParams::default(), &secret).await)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_access_key_keeps_its_permissions_between_a_file_and_a_secret() {
        let file = "- {accessKeyId: A, secretAccessKey: s, allow: [{actions: ['kinesis:Put*'], streams: [a]}]}";
        let secrets = Secrets {
            credentials: Some(file.to_owned()),
            ..Secrets::default()
        };
        let mut objects = to_objects(&secrets, None).expect("Secrets");
        let parse = |text: &str| Yaml::parse::<Value>(text).expect("YAML");
        assert_eq!(
            credentials_file(&objects).as_deref().map(parse),
            Some(parse(file))
        );
        let data = objects[0].data.as_mut().expect("entries");
        data.insert("allow".to_owned(), ByteString(b"[".to_vec()));
        assert_eq!(credentials_file(&objects), None);
    }
}
