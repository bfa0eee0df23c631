//! Sets up backups in a real browser, without a shell.

use crate::support::driver::Driver;
use crate::support::node::World;
use elpis_age::{Decryptor, Encryptor, Recipient, SecretKey};
use std::io::{Read, Write};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sets_up_the_key_and_the_destination() {
    let driver = Driver::start("backup-setup").await;
    let world = World::start().await;
    let setting = async |name: &str| {
        world.db.rows(&format!("SELECT value FROM tconfig WHERE token='{name}'")).await.unwrap().concat()
    };
    driver.goto(&format!("https://{}/cluster/backups", world.listen)).await;
    driver.sign_in(&world.password().await).await;
    driver.wait_text("Backups are not configured").await;
    driver.click("#key button").await;
    driver.wait_text("cannot show it again").await;
    driver.screenshot("1-key").await;
    let key_file = driver
        .run("return decodeURIComponent(document.querySelector('a[download]').href.split(',')[1])")
        .await;
    let secret = SecretKey::parse(key_file.as_str().unwrap()).unwrap();
    assert_eq!(setting("backup_key").await, "", "the key must not be used before the user has saved it");
    driver.click("#f-saved_key").await;
    driver.click("form.sheet button.main").await;
    driver.wait_text("Replace the key").await;

    let mut encryptor =
        Encryptor::new(Vec::new(), &[Recipient::parse(&setting("backup_key").await).unwrap()]).unwrap();
    encryptor.write_all(b"backup").unwrap();
    let (encrypted, mut decrypted) = (encryptor.finish().unwrap(), String::new());
    Decryptor::new(encrypted.as_slice(), &[secret]).unwrap().read_to_string(&mut decrypted).unwrap();
    assert_eq!(decrypted, "backup");
    let audit = world.db.rows("SELECT summary, detail FROM taudit").await.unwrap().concat();
    assert!(audit.contains("generated the backup key age1") && !audit.contains("AGE-SECRET-KEY"), "{audit}");

    driver.click("[name=destination][value=s3]").await;
    driver.fill("#f-bucket", "site").await;
    driver.click("#settings button").await;
    driver.wait_text("S3 access key: this field is required").await;
    driver.wait_text("S3 secret key: this field is required").await;
    driver.screenshot("2-errors").await;
    assert_eq!(driver.run("return document.querySelector('#f-host').checkVisibility()").await, false);
    for (field, value) in
        [("#f-bucket_folder", "elpis"), ("#f-s3_access_key", "id"), ("#f-s3_secret_key", "hunter2")]
    {
        driver.fill(field, value).await;
    }
    driver.click("#settings button").await;
    driver.wait_text("s3://site/elpis can be used").await;
    driver.wait_text("no verified backup yet").await;
    driver.screenshot("3-tested").await;
    assert_eq!(driver.run("return document.documentElement.outerHTML.includes('hunter2')").await, false);
}
